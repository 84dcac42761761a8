import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdRepair
import Logging

/// The log lines of corruption checks.
struct HashCheckLog {
    let logger: Logger
    let memberID: UInt64
    /// How long other members may take for their hashes, in milliseconds.
    let timeout: Int64

    func write(_ note: HashCheckNote) {
        switch note {
        case .differs(let own, let peer):
            logger.warning("found a member whose data differs", metadata: metadata(own, peer))
        case .finished(let peers):
            logger.info(
                "finished peer corruption check", metadata: ["number-of-peers-checked": .stringConvertible(peers)])
        case .startsCompactions: logger.info("starting compact hash check", metadata: metadata())
        case .compactionIsEqual(let revision, let peers):
            logger.info(
                "successfully checked hash on whole cluster",
                metadata: [
                    "number-of-peers-checked": .stringConvertible(peers), "revision": .stringConvertible(revision),
                ])
        case .skipsCompaction(let revision):
            logger.warning(
                "skipped revision in compaction hash check; was not able to check all peers",
                metadata: ["revision": .stringConvertible(revision)])
        case .compactionDiffers(let own, let peer):
            logger.error("Detected compaction hash mismatch", metadata: metadata(own, peer))
        case .finishedCompactions(let count):
            logger.info(
                "finished compaction hash check", metadata: ["number-of-hashes-checked": .stringConvertible(count)])
        case .raisesAlarm(let id):
            logger.error(
                "a member's data is corrupt: raising the alarm", metadata: ["member-id": .string(Identity.text(id))])
        }
    }

    func metadata() -> Logger.Metadata {
        ["local-member-id": .string(Identity.text(memberID)), "timeout": .string("\(timeout)ms")]
    }

    func metadata(_ own: RevisionHash, _ peer: MemberHash) -> Logger.Metadata {
        [
            "local-member-id": .string(Identity.text(memberID)),
            "local-member-revision": .stringConvertible(own.revision),
            "local-member-compact-revision": .stringConvertible(own.compactRevision),
            "local-member-hash": .stringConvertible(own.hash),
            "remote-peer-id": .string(Identity.text(peer.memberID)),
            "remote-peer-revision": .stringConvertible(peer.currentRevision),
            "remote-peer-compact-revision": .stringConvertible(peer.compactRevision),
            "remote-peer-hash": .stringConvertible(peer.hash),
        ]
    }
}
