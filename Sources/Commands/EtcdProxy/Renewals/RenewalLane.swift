import EtcdClient
import EtcdMessages
import EtcdRPC
import EtcdWireFormat

/// One upstream keepalive stream, for all clients without a token or for one client with a token.
final class RenewalLane: ForwardedExchangeUser {
    private let emptied: () -> Void
    private let upstream: Upstream
    private let forwarder: Forwarder
    private let caller: Caller
    private lazy var stream = ForwardedExchange(.leaseKeepAlive, fields: caller.fields, over: forwarder, for: self)
    private var renewals = CoalescedRenewals<RenewalStream>()
    private var clients: [ObjectIdentifier: RenewalStream] = [:]
    /// How many members in a row have reported no leader.
    private var leaderless = 0

    init(_ caller: Caller, _ upstream: Upstream, _ forwarder: Forwarder, emptied: @escaping () -> Void) {
        self.caller = caller
        self.upstream = upstream
        self.forwarder = forwarder
        self.emptied = emptied
    }

    func open(_ client: RenewalStream) { clients[ObjectIdentifier(client)] = client }

    func close(_ client: RenewalStream) {
        clients[ObjectIdentifier(client)] = nil
        guard clients.isEmpty else { return }
        renewals = CoalescedRenewals()
        stream.close()
        emptied()
    }

    func renew(_ lease: Int64, for client: RenewalStream) {
        guard renewals.renew(lease, for: client) else { return }
        ask(lease)
        stream.open()
        stream.flush()
    }

    private func ask(_ lease: Int64) {
        var request = WireWriter()
        request.int64(1, lease)
        stream.send(request.bytes)
    }

    // MARK: The stream

    var needsStream: Bool { !renewals.isEmpty }

    func superseded(_ stream: ObjectIdentifier) { renewals.superseded(stream) }
    func forget(_ stream: ObjectIdentifier) { renewals.forget(stream) }

    func opened() {
        renewals.opened()
        for lease in renewals.underWay { ask(lease) }
        stream.flush()
    }

    func received(_ message: [UInt8], late former: ObjectIdentifier?) {
        leaderless = 0
        guard let lease = try? Self.lease(in: message) else { return }
        let (clients, asksAgain) = renewals.answered(lease, late: former)
        for client in clients { client.answer(message) }
        guard asksAgain else { return }
        ask(lease)
        stream.flush()
    }

    private static func lease(in message: [UInt8]) throws -> Int64 {
        try message.withUnsafeBytes { bytes in
            var lease: Int64 = 0
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                if tag.field == 2 { lease = try reader.int64(tag) } else { try reader.skip(tag) }
            }
            return lease
        }
    }

    func failed(_ error: EtcdClient.EtcdError) {
        if error.message == EtcdMessages.EtcdError.noLeader.message {
            leaderless += 1
            // Another member may still have one.
            guard leaderless >= upstream.endpointCount else { return }
            leaderless = 0
        } else if error.code == .unavailable {
            return upstream.monitor.suspect()
        }
        renewals = CoalescedRenewals()
        for client in clients.values { client.finish(Status(error)) }
    }
}

/// A client's keepalive stream.
final class RenewalStream: StreamHandler {
    /// Once a client has so many pending renewals, each of its streams with more than one gets a lane of its own, so that other clients
    /// never queue far behind.
    private static let sharedLimit = 1_000
    /// Beyond so many, each of its streams is read one renewal at a time. They take about 20 MB.
    private static let waitingLimit = 100_000

    private let call: StreamCall
    private let lane: RenewalLane
    private let makeLane: () throws -> RenewalLane
    private var ownLane: RenewalLane?
    private let share: ClientShare
    private var waiting = 0
    private var isHalfClosed = false
    private var isOver = false

    init(_ call: StreamCall, _ lane: RenewalLane, _ share: ClientShare, ownLane: @escaping () throws -> RenewalLane) {
        makeLane = ownLane
        self.call = call
        self.lane = lane
        self.share = share
        lane.open(self)
    }

    deinit { share.renewals -= waiting }

    private var mayRead: Bool { call.isWritable && (waiting == 0 || share.renewals < Self.waitingLimit) }

    func received(_ message: [UInt8]) {
        guard !isOver else { return }
        var lease: Int64 = 0
        do {
            try message.withUnsafeBytes { bytes in
                var reader = WireReader(bytes)
                while let tag = try reader.next() {
                    if tag.field == 1 { lease = try reader.int64(tag) } else { try reader.skip(tag) }
                }
            }
        } catch {
            return finish(Status(.internal, "grpc: failed to unmarshal the received message"))
        }
        waiting += 1
        share.renewals += 1
        if !mayRead { call.pauseReading() }
        if ownLane == nil, waiting > 1, share.renewals > Self.sharedLimit {
            ownLane = try? makeLane()
            ownLane?.open(self)
        }
        (ownLane ?? lane).renew(lease, for: self)
    }

    func answer(_ message: [UInt8]) {
        waiting -= 1
        share.renewals -= 1
        guard !isOver else { return }
        call.send(message)
        if mayRead { call.resumeReading() }
        if isHalfClosed, waiting == 0 { finish(.ok) }
    }

    func halfClosed() {
        isHalfClosed = true
        if waiting == 0 { finish(.ok) }
    }

    func writable() { if mayRead { call.resumeReading() } }

    func cancelled(_ reason: CancelReason) { end() }

    func finish(_ status: Status) {
        guard !isOver else { return }
        end()
        call.finish(status)
    }

    private func end() {
        guard !isOver else { return }
        isOver = true
        lane.close(self)
        ownLane?.close(self)
    }
}
