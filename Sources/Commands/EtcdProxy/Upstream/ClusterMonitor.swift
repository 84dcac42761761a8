import EtcdClient
import EtcdMessages
import EtcdRPC
import Logging
import NIOCore

/// Probes whether any member is reachable and whether auth is enabled, once a second while needed.
///
/// A client's failed call only triggers a probe: its deadline may have been too short for any member.
final class ClusterMonitor {
    /// The probe's timeout.
    static let timeout = TimeAmount.seconds(3)
    /// A read of the key `a`, which need not exist.
    static let read: [UInt8] = [0x0a, 1, UInt8(ascii: "a")]
    /// The same read, but serializable, so that it needs no quorum.
    private static let localRead = read + [0x38, 1]

    var endpoints: [Etcd.Endpoint]
    /// Whether anything depends on auth being disabled.
    var isNeeded: () -> Bool = { false }
    /// Called with whether a member rejected a read without a token.
    var answered: (_ needsLogin: Bool) -> Void = { _ in }

    private let forwarder: Forwarder
    private let logger: Logger
    private var isSilent = false
    private var isSuspected = false
    private var isAsking = false
    private var hasAskedLately = false

    init(_ forwarder: Forwarder, _ endpoints: [Etcd.Endpoint], _ logger: Logger) {
        self.forwarder = forwarder
        self.endpoints = endpoints
        self.logger = logger
    }

    /// Reports a failure which suggests that no member is reachable.
    func suspect() {
        isSuspected = true
        if !hasAskedLately { ask() }
    }

    /// Called once a second.
    func tick() {
        hasAskedLately = false
        if isSuspected || isSilent || isNeeded() { ask() }
    }

    private func ask() {
        guard !isAsking else { return }
        (isAsking, hasAskedLately, isSuspected) = (true, true, false)
        forwarder.call(.range, Self.localRead, fields: [], isRepeatable: true, deadline: .now() + Self.timeout) {
            [self] result in
            isAsking = false
            guard case .failure(let error) = result else { return heard(needsLogin: false) }
            let status = Status(error)
            if status.refusesAccess { heard(needsLogin: true) } else { missed(status) }
        }
        forwarder.flush()
    }

    private var names: Logger.MetadataValue { .array(endpoints.map { "\($0)" }) }

    private func heard(needsLogin: Bool) {
        if isSilent { logger.info("a member responds again", metadata: ["endpoints": names]) }
        isSilent = false
        answered(needsLogin)
    }

    private func missed(_ status: Status) {
        guard !isSilent else { return }
        isSilent = true
        logger.warning("no member responds", metadata: ["endpoints": names, "error": .string(status.message)])
    }
}
