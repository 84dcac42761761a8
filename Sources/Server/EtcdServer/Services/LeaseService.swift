import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdConsensus
import EtcdLease
import EtcdMemberCore
import EtcdRPC
import EtcdWireFormat
import NIOCore
import SwiftProtobuf

/// `etcdserverpb.Lease`.
final class LeaseService: Sendable {
    private let batchers: RequestBatchers
    private let member: MemberThread
    private let status: MemberStatus
    private let large: LargeReads
    private let requestLimit: Int
    private let hold: TimeAmount

    init(
        batchers: RequestBatchers, member: MemberThread, status: MemberStatus, large: LargeReads, requestLimit: Int,
        electionMilliseconds: Int64
    ) {
        hold = .milliseconds(KeepAliveLimits.holdMilliseconds(election: electionMilliseconds))
        self.large = large
        self.batchers = batchers
        self.member = member
        self.status = status
        self.requestLimit = requestLimit
    }

    var methods: [String: Method] {
        [
            EtcdMethod.leaseGrant.path: .unary { [self] call, message in grant(call, message) },
            EtcdMethod.leaseRevoke.path: .unary { [self] call, message in revoke(call, message) },
            EtcdMethod.leaseKeepAlive.path: .stream { [self] call in
                LeaseKeepAliveStream(
                    call: call, batcher: batchers[call.eventLoop], authority: batchers.authority, hold: hold)
            },
            EtcdMethod.leaseTimeToLive.path: .unary { [self] call, message in timeToLive(call, message) },
            EtcdMethod.leaseLeases.path: .unary { [self] call, message in leases(call, message) },
        ]
    }

    private func grant(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            var request = try Etcdserverpb_LeaseGrantRequest(request: message)
            if request.id == 0 { request.id = Int64(status.nextRequestID() & UInt64(Int64.max)) }
            try batchers.propose(
                .leaseGrant, EncodedRequest(request), cost: RequestCost.leaseGrant, call, limit: requestLimit,
                status: status)
        }
    }

    private func revoke(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_LeaseRevokeRequest(request: message)
            batchers.admit(call, using: [request.id]) { [self] in
                call.answering {
                    try batchers.propose(
                        .leaseRevoke, EncodedRequest(request), cost: 0, call, limit: requestLimit, status: status)
                }
            }
        }
    }

    private func timeToLive(_ call: UnaryCall, _ message: [UInt8], claim: SharedBudget.Claim? = nil) {
        call.answering {
            let request = try Etcdserverpb_LeaseTimeToLiveRequest(serializedBytes: message)
            let authority = batchers.authority
            let caller = request.keys && authority.isEnabled ? try authority.waitingCaller(of: call) ?? .nobody : nil
            member.ask(
                .timeToLive(lease: request.id, keys: request.keys, caller: caller) { [self] result in
                    large.reply(to: call, result, claim: claim) {
                        Self.timeToLiveResponse($0.header, lease: request.id, $0.value)
                    } again: { [self] in
                        timeToLive(call, message, claim: $0)
                    }
                })
        }
    }

    private static func timeToLiveResponse(_ header: ResponseHeader, lease: Int64, _ found: LeaseReport?) -> [UInt8] {
        var writer = WireWriter()
        header.encodeField(into: &writer)
        writer.int64(2, lease)
        // A missing lease is not an error: its TTL is -1.
        writer.int64(3, found?.remainingTTL ?? -1)
        writer.int64(4, found?.grantedTTL ?? 0)
        if let found { writer.bytes += found.encodedKeys.bytes }
        return writer.bytes
    }

    private func leases(_ call: UnaryCall, _ message: [UInt8], claim: SharedBudget.Claim? = nil) {
        guard call.accepts(Etcdserverpb_LeaseLeasesRequest.self, message) else { return }
        let authority = batchers.authority
        let caller = authority.isEnabled ? try? authority.waitingCaller(of: call) : nil
        member.ask(
            .leases(caller: caller ?? .nobody) { [self] result in
                large.reply(to: call, result, claim: claim, encoding: Self.leasesResponse) { [self] in
                    leases(call, message, claim: $0)
                }
            })
    }

    private static func leasesResponse(_ granted: WithHeader<[Int64]>) -> [UInt8] {
        var writer = WireWriter()
        granted.header.encodeField(into: &writer)
        for id in granted.value {
            // `leases` (field 2), each a `LeaseStatus` with an id.
            writer.delimiter(2, length: WireSize.int64(1, id))
            writer.int64(1, id)
        }
        return writer.bytes
    }

    /// The response to one keepalive; a missing lease has no TTL.
    static func keepAliveResponse(_ header: ResponseHeader, lease: Int64, ttl: Int64) -> [UInt8] {
        var writer = WireWriter()
        header.encodeField(into: &writer)
        writer.int64(2, lease)
        writer.int64(3, ttl)
        return writer.bytes
    }
}

/// One keepalive stream.
final class LeaseKeepAliveStream: StreamHandler, @unchecked Sendable {
    let id: KeepAliveStreamID
    private let call: StreamCall
    private let batcher: RequestBatcher
    private let authority: Authority
    private let hold: TimeAmount
    private var isOver = false
    private var queue = KeepAliveQueue<Caller?>()
    private var isHalfClosed = false
    private var isPaused = false
    private var hasRoom: Bool { call.isWritable && queue.hasRoom(underWay: batcher.unansweredRenewals) }

    init(call: StreamCall, batcher: RequestBatcher, authority: Authority, hold: TimeAmount) {
        id = batcher.nextStreamID()
        self.hold = hold
        self.call = call
        self.batcher = batcher
        self.authority = authority
    }

    func received(_ message: [UInt8]) {
        guard !isOver else { return }
        guard let lease = try? message.withUnsafeBytes({ try Self.leaseID($0) }) else {
            finish(Status(.internal, "grpc: failed to unmarshal the received message"))
            return
        }
        let caller: Caller?
        do throws(EtcdError) {
            caller = try authority.waitingCaller(of: call)
        } catch {
            return finish(Status(error))
        }
        batcher.renew(lease, for: caller, on: self, position: queue.add(caller, for: lease))
        guard !hasRoom else { return }
        isPaused = true
        call.pauseReading()
    }

    private static func leaseID(_ bytes: UnsafeRawBufferPointer) throws(WireError) -> Int64 {
        var id: Int64 = 0
        var reader = WireReader(bytes)
        while let tag = try reader.next() {
            if tag.field == 1 { id = try reader.int64(tag) } else { try reader.skip(tag) }
        }
        return id
    }

    func halfClosed() {
        isHalfClosed = true
        finishIfDone()
    }

    func cancelled(_ reason: CancelReason) { end() }

    func writable() {
        guard isPaused, !isOver, hasRoom else { return }
        isPaused = false
        call.resumeReading()
    }

    /// Takes the response to the renewal at `position` among all of this stream. On the stream's event loop.
    func deliver(_ reply: Result<[UInt8], EtcdError>, position: Int) {
        if !isOver { send(queue.finish(position, with: reply)) }
    }

    private func send(_ due: [KeepAliveQueue<Caller?>.Due]) {
        for (lease, caller, next, hasWaited) in due where !isOver {
            if hasWaited, case .success = next { batcher.renew(lease, for: caller, on: self, position: nil) }
            switch next {
            case .success(let message): call.send(message)
            case .failure(let error): finish(Status(error))
            }
        }
        writable()
        finishIfDone()
        guard !isOver, queue.startsTimer() else { return }
        call.eventLoop.scheduleTask(in: hold) { [self] in
            guard !isOver else { return }
            send(queue.timerFired())
            batcher.flush()
        }
    }

    private func finishIfDone() {
        if isHalfClosed && queue.isEmpty { finish(.ok) }
    }

    private func finish(_ status: Status) {
        guard !isOver else { return }
        end()
        call.finish(status)
    }

    private func end() {
        isOver = true
        if !queue.isEmpty { batcher.abandon(self) }
    }
}
