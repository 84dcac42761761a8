import EtcdMemberCore
import EtcdMembership
import EtcdPeerTransport
import Logging

/// The releases of the other members' servers, as reported when they connect, and what follows for requests that not
/// all of them would apply alike.
final class PeerReleases: @unchecked Sendable {
    /// How often ``look(_:now:)`` checks the members, in milliseconds: as often as versions are asked for.
    private static let interval: Int64 = 4_000

    private let peers: PeerTransport
    private let logger: Logger
    /// Only the member's thread uses what follows.
    private var nextLook: Int64 = 0
    private var named: [UInt64: PatchRelease] = [:]

    init(_ peers: PeerTransport, logger: Logger) {
        self.peers = peers
        self.logger = logger
    }

    /// The release of each other member; nil for one that has not connected yet. Any thread.
    private var all: [PatchRelease?] { peers.statuses.values.map(\.release) }

    /// The release of each other member; nil for one without a stream, which may come back as any. Any thread.
    var connected: [PatchRelease?] { peers.statuses.values.map { $0.streamsOut > 0 ? $0.release : nil } }

    /// Whether another member applies requests by older rules, or may do so. Requests that it would wrongly allow must
    /// then be refused before they get into the log. Any thread.
    var mayHaveOlderPatches: Bool { all.contains { $0.map { $0.neededPatch != nil } ?? true } }

    /// Logs, once, each member that applies some requests by older rules than the newest patch of its series. The other
    /// members do not follow these rules, so its data may come to differ from theirs.
    func look(_ core: MemberCore, now: Int64) {
        guard now >= nextLook else { return }
        nextLook = now + Self.interval
        for (id, peer) in peers.statuses {
            guard let release = peer.release, let needed = release.neededPatch,
                named[id] != release, let member = core.applier.cluster.members[id], !member.name.isEmpty
            else { continue }
            named[id] = release
            logger.warning(
                "a member runs an older patch, which applies some requests differently; update it",
                metadata: [
                    "remote-member-name": .string(member.name), "remote-member-id": .string(Identity.text(id)),
                    "remote-server-version": .string("\(release)"), "needed-server-version": .string("\(needed)"),
                ])
        }
    }
}

extension PeerStatus {
    fileprivate var release: PatchRelease? { serverVersion.flatMap { PatchRelease($0) } }
}
