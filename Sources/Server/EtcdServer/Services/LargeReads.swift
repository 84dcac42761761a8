import EtcdAPI
import EtcdApplier
import EtcdMVCC
import EtcdRPC
import NIOCore
import NIOPosix
import Synchronization

/// Reads whose responses may be large. The responses are made on the readers' threads, chunk by chunk as clients take
/// them. A read holds a view of the store only for a limited time, and without its memory only if it could not begin again.
final class LargeReads: Sendable {
    /// The size of a chunk of a response. A response that is not larger is sent as a whole.
    static let chunkBytes = 512 << 10
    /// How long a read may keep one view: while its client reads no chunk, and in all.
    static let timeouts = ResponseTimeout.Limits(chunk: .seconds(60), whole: .minutes(10))

    let memory: ResponseMemory
    /// What responses hold until they get `memory`. Writes reserve it before they are proposed, so that no read waits for the log.
    let reservations: SharedBudget
    let copies: CopyMemory
    let readers: NIOThreadPool
    private let diskReaders: NIOThreadPool
    let publisher: StorePublisher
    /// The member's; 0 or less for none.
    let quota: Int
    private let sweeps = Mutex<[ObjectIdentifier: ViewSweep]>([:])

    init(
        readers: NIOThreadPool, diskReaders: NIOThreadPool, memory: ResponseMemory, publisher: StorePublisher,
        quota: Int
    ) {
        self.quota = quota
        self.readers = readers
        self.diskReaders = diskReaders
        self.memory = memory
        // Together with the memory's limit these leave an eighth of the part to responses that cannot wait.
        reservations = SharedBudget(limit: memory.limit / 4, in: memory.account, rule: .responseMemory)
        copies = CopyMemory(limit: memory.limit / 2, onChange: { memory.account.change(by: $0) })
        self.publisher = publisher
    }

    func sweep(of eventLoop: any EventLoop) -> ViewSweep {
        sweeps.withLock { sweeps in
            let sweep = sweeps[ObjectIdentifier(eventLoop)] ?? ViewSweep(eventLoop)
            sweeps[ObjectIdentifier(eventLoop)] = sweep
            return sweep
        }
    }

    /// An uncached list keeps its thread waiting for the disk, so such lists wait only for each other.
    func threads(for diskReads: DiskReads) -> NIOThreadPool { diskReads == .many ? diskReaders : readers }

    /// Answers `call` with the read that `make` prepares on a reader's thread, from the newest view. `confirm` runs
    /// before the response is sent, and throws if the caller may not have it after all. Call this on the call's event
    /// loop.
    func answer(
        _ call: UnaryCall, _ diskReads: DiskReads, confirming confirm: @escaping @Sendable () throws(EtcdError) -> Void,
        observing observe: @escaping @Sendable (Outcome) -> Void,
        _ make: @escaping @Sendable (StoreView) throws(EtcdError) -> ReadAnswer
    ) {
        let start = Clock.nanoseconds
        let read = ChunkedRead<UnaryRead>(
            call, self, diskReads, observing: { observe(Outcome(start: start, answer: $0.map(\.answer))) }
        ) { view throws(EtcdError) in UnaryRead(answer: try make(view), confirm: confirm) }
        call.onCancel(read.cancelled)
    }

    /// How many bytes the applier may read into responses without asking.
    var inlineRoom: Int { max(0, memory.limit / 2 - memory.used) }

    /// Calls `body` when the responses of the connection's earlier calls have found memory, and `bytes` are reserved. So a client that
    /// reads nothing cannot gather responses without end.
    func admitWrite(
        _ call: UnaryCall, returning most: Int, reserving bytes: Int, _ body: @escaping (SharedBudget.Claim?) -> Void
    ) {
        admit(call, bytes: min(most, Self.chunkBytes)) { [reservations] _ in
            guard bytes > RequestMemory.smallMessage else { return body(nil) }
            call.wait(for: min(bytes, reservations.limit / 2), of: reservations, body)
        }
    }

    /// Sends the response to a write. It cannot be made again, so it waits for its memory with its view.
    func send(_ answer: ReadAnswer, to call: UnaryCall, reservation: SharedBudget.Claim?) {
        guard !call.isCancelled else { return }
        let read = ChunkedRead<UnaryRead>(call, self, .few, memory: .reserved(reservation)) { _ in
            UnaryRead(answer: answer)
        }
        call.onCancel(read.cancelled)
    }

    /// The result of preparing a read, reported when the length of its response is known.
    struct Outcome {
        /// When it began, in nanoseconds of the monotonic clock.
        var start: Int64
        var answer: Result<ReadAnswer, EtcdError>
    }

    /// Calls `body` when `call` may build a response of `bytes`; see `BudgetedCall`.
    func admit(
        _ call: some BudgetedCall, bytes: Int = chunkBytes, _ body: @escaping (SharedBudget.Claim) -> Void
    ) {
        call.wait(for: claimed(for: bytes), of: memory.budget, body)
    }

    /// Responds to a read whose length is known only when it is done. If there is neither a `claim` nor room, the response is
    /// dropped, and the read is made `again` when its memory is granted. Any thread.
    func reply<Value: Sendable>(
        to call: UnaryCall, _ result: Result<Value, EtcdError>, claim: SharedBudget.Claim?,
        encoding encode: @escaping @Sendable (Value) -> [UInt8], again: @escaping @Sendable (SharedBudget.Claim) -> Void
    ) {
        call.eventLoop.execute { [self] in
            call.answering {
                let response = encode(try result.get())
                guard claim != nil || call.hasRoom(in: memory, for: { response.count }) else {
                    return admit(call, bytes: response.count, again)
                }
                call.respond(response)
            }
        }
    }

    /// A single response counts as half of the memory at most, so that it does not stop all others.
    func claimed(for bytes: Int) -> Int { memory.budget.capped(bytes) }

    /// The status for a client that is too slow. etcd has no such case, because it holds the whole response in memory.
    /// The response may be that of an applied write, so the code must not be one at which clients send the request again.
    static let tooSlow = Status(
        .unknown, "etcdserver: the response was not read in time, and its view of the store cannot be kept")
}
