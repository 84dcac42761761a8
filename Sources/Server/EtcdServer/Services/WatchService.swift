import EtcdAPI
import EtcdAuth
import EtcdMVCC
import EtcdRPC
import EtcdWatch
import EtcdWireFormat
import NIOCore
import SwiftProtobuf
import Synchronization

/// `etcdserverpb.Watch`.
final class WatchService: Sendable {
    /// ``WatchOptions/backlogResponses``, as in etcd.
    static let backlogResponses = 128

    private let watch: WatchThread
    private let publisher: StorePublisher
    private let authority: Authority
    private let audit: AuditTrail?
    private let lastStream = Atomic<UInt64>(0)
    /// What the short queues of all streams may hold together. It is a small part of the memory for responses, so that events
    /// alone do not make reads wait.
    private let unwrittenLimit: Int

    init(
        watch: WatchThread, publisher: StorePublisher, authority: Authority, audit: AuditTrail?, memory: ResponseMemory
    ) {
        unwrittenLimit = memory.limit / 4
        self.audit = audit
        self.authority = authority
        self.watch = watch
        self.publisher = publisher
    }

    var methods: [String: Method] {
        [
            EtcdMethod.watch.path: .stream { [self] call in
                let id = WatchStreamID(lastStream.wrappingAdd(1, ordering: .relaxed).newValue)
                return WatchStreamHandler(
                    id: id, call: call, watch: watch, publisher: publisher, authority: authority, audit: audit,
                    unwrittenLimit: unwrittenLimit)
            }
        ]
    }
}

/// One stream of watches: requests go to the watchers' thread, responses come from it.
///
/// Used on its event loop, except for the methods that any thread may call.
final class WatchStreamHandler: StreamHandler, @unchecked Sendable {
    let id: WatchStreamID
    private let call: StreamCall
    private let watch: WatchThread
    private let publisher: StorePublisher
    private let authority: Authority
    private let audit: AuditTrail?
    private let unwrittenLimit: Int
    private var isOver = false
    /// Requests that are on their way to the watchers' thread. At the limit no more are read, so a client that sends
    /// them faster than that thread works must wait.
    private var unhandled = 0
    private static let unhandledLimit = 1000
    /// Bytes that were sent and not yet reported as written.
    private var unreported = 0
    /// Small responses that are sent together.
    private var packed: [WatchDelivery] = []

    var eventLoop: any EventLoop { call.eventLoop }

    init(
        id: WatchStreamID, call: StreamCall, watch: WatchThread, publisher: StorePublisher, authority: Authority,
        audit: AuditTrail?, unwrittenLimit: Int
    ) {
        self.unwrittenLimit = unwrittenLimit
        self.id = id
        self.audit = audit
        self.authority = authority
        self.call = call
        self.watch = watch
        self.publisher = publisher
        watch.openStreams.add(1, ordering: .sequentiallyConsistent)
        watch.send(.open(id, self))
    }

    func received(_ message: [UInt8]) {
        guard !isOver else { return }
        guard let request = try? Etcdserverpb_WatchRequest(serializedBytes: message) else {
            fail(Status(.internal, "grpc: failed to unmarshal the received message"))
            return
        }
        switch request.requestUnion {
        case .createRequest(let create):
            do throws(EtcdError) {
                let claim = try claim(to: create)
                watch.send(.create(id, convert(create), claim))
            } catch {
                audit?.noteRefusal(of: message, on: call, at: EtcdMethod.watch.path, Status(error).code, authority)
                watch.send(.refuse(id, WatchAccess.text(error)))
            }
        case .cancelRequest(let cancel): watch.send(.cancel(id, cancel.watchID))
        case .progressRequest: watch.send(.progress(id, askedAt: publisher.latest().currentRevision))
        case nil: return
        }
        unhandled += 1
        if !call.isWritable || unhandled >= Self.unhandledLimit { call.pauseReading() }
    }

    /// The watchers' thread has taken `count` of this stream's requests. On the event loop.
    func handled(_ count: Int) {
        unhandled -= count
        if !isOver, call.isWritable, unhandled < Self.unhandledLimit { call.resumeReading() }
    }

    /// The claim by which the caller may have this watch; throws if it may not. The range is checked as requested: one
    /// without an end needs the permission to read all keys from its start on.
    private func claim(to request: Etcdserverpb_WatchCreateRequest) throws(EtcdError) -> WatchAccess.Claim {
        do throws(EtcdError) {
            let (holder, state) = try authority.holder(of: call) { state, caller throws(EtcdError) in
                guard request.startRevision >= 0 else { return }
                let key = request.key.isEmpty ? [0] : [UInt8](request.key)
                try state.check(caller, .read, key, [UInt8](request.rangeEnd))
            }
            return WatchAccess.Claim(holder: holder, state: state)
        } catch {
            let known: [EtcdError] = [.invalidAuthToken, .authOldRevision, .userEmpty]
            throw known.contains(error) ? error : .permissionDenied
        }
    }

    /// The caller that has the stream; nil if it has not logged in. Any thread.
    func holder() throws(EtcdError) -> Authority.Holder? { try authority.holder(of: call) { _, _ in }.holder }

    private func convert(_ request: Etcdserverpb_WatchCreateRequest) -> WatchCreate {
        var create = WatchCreate(key: [UInt8](request.key), rangeEnd: [UInt8](request.rangeEnd))
        create.watchID = request.watchID
        create.startRevision = request.startRevision
        // Writes acknowledged before this moment are not events for this client.
        create.askedAt = publisher.latest().currentRevision
        create.progressNotify = request.progressNotify
        create.previousKeyValue = request.prevKv
        create.fragments = request.fragment
        create.excludesPuts = request.filters.contains(.noput)
        create.excludesDeletes = request.filters.contains(.nodelete)
        return create
    }

    /// A client that sends no more requests still wants its events.
    func halfClosed() {}

    func cancelled(_ reason: CancelReason) {
        guard !isOver else { return }
        end()
    }

    func writable() {
        if unhandled < Self.unhandledLimit { call.resumeReading() }
        if let bytes = takeWritten() { watch.send(.written([(id, bytes)])) }
    }

    /// Responses up to this many bytes are copied together; larger ones are sent from where they are.
    private static let smallResponse = 4 << 10

    /// Sends a response by the next ``finishDelivery()``. On the event loop.
    func deliver(_ delivery: WatchDelivery) {
        guard !isOver else { return }
        unreported += delivery.charge
        if delivery.byteCount <= Self.smallResponse {
            packed.append(delivery)
        } else {
            sendPacked()
            call.send(parts: [delivery.head, delivery.body])
        }
    }

    /// Sends what was delivered, and returns how many bytes are on their way since the last report. On the event loop.
    func finishDelivery() -> Int? {
        guard !isOver else { return nil }
        sendPacked()
        return takeWritten()
    }

    private func sendPacked() {
        switch packed.count {
        case 0: return
        case 1: call.send(parts: [packed[0].head, packed[0].body])
        default:
            let length = packed.reduce(0) { $0 + MessageReader.prefixLength + $1.byteCount }
            var writer = WireWriter(capacity: length)
            for delivery in packed {
                writer.messagePrefix(length: delivery.byteCount)
                writer.bytes += delivery.head
                writer.bytes += delivery.body
            }
            call.send(framed: writer.bytes, count: packed.count)
        }
        packed.removeAll(keepingCapacity: true)
    }

    /// A short queue counts as written. All those together must be bounded too.
    private func takeWritten() -> Int? {
        let share = unwrittenLimit / max(1, watch.openStreams.load(ordering: .relaxed))
        guard unreported > 0, call.isWritable(upTo: share) else { return nil }
        defer { unreported = 0 }
        return unreported
    }

    /// Ends the stream with an error. Any thread.
    func fail(_ status: Status) {
        call.eventLoop.execute { [self] in
            guard !isOver else { return }
            end()
            call.finish(status)
        }
    }

    private func end() {
        isOver = true
        watch.openStreams.subtract(1, ordering: .sequentiallyConsistent)
        watch.send(.close(id))
    }
}
