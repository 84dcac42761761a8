import EtcdAPI
import EtcdApplier
import EtcdMVCC
import EtcdRPC
import NIOCore
import NIOPosix
import Synchronization

/// Reads whose responses may be large. The responses are made on the readers' threads, chunk by chunk as clients take
/// them. There are limits on the number of such reads, on their share of the memory for responses, and on how long each
/// may hold its view of the store.
final class LargeReads: Sendable {
    /// The memory for responses that clients have not read yet, over all connections.
    static let memoryLimit = 512 << 20
    /// Reads in progress, waiting ones included. Each holds a view, which pins pages of the file and memory of the
    /// index.
    private static let limit = 512
    /// The size of a chunk of a response. A response that is not larger is sent as a whole.
    static let chunkBytes = 512 << 10
    /// The timeouts for a client to read one chunk, and the whole response.
    static let timeouts = ResponseTimeout.Limits(chunk: .seconds(60), whole: .minutes(10))

    let memory: ResponseMemory
    let readers: NIOThreadPool
    private let underWay = Atomic<Int>(0)

    init(readers: NIOThreadPool, memory: ResponseMemory) {
        self.readers = readers
        self.memory = memory
    }

    /// Answers `call` with the read that `make` prepares on a reader's thread. `confirm` runs before the response is
    /// sent, and throws if the caller may not have it after all. Call this on the call's event loop.
    func answer(
        _ call: UnaryCall, confirming confirm: @escaping @Sendable () throws(EtcdError) -> Void,
        observing observe: @escaping @Sendable (Outcome) -> Void,
        _ make: @escaping @Sendable () throws(EtcdError) -> ReadAnswer
    ) {
        guard let slot = Slot(self, bytes: Self.chunkBytes) else { return call.fail(Status(.tooManyRequests)) }
        UnaryRead(call, slot, confirm, observe, make).begin()
    }

    /// The result of preparing a read, reported when the length of its response is known.
    struct Outcome {
        /// When it began, in nanoseconds of the monotonic clock.
        var start: Int64
        var answer: Result<ReadAnswer, EtcdError>
    }

    /// Takes a slot among the reads in progress; nil if no slot or no memory is free.
    func takeSlot() -> Slot? { Slot(self, bytes: Self.chunkBytes) }

    /// A slot among the reads in progress, with its share of the memory. Both are returned when it is released. Used by
    /// one thread at a time.
    final class Slot: @unchecked Sendable {
        let reads: LargeReads
        private var bytes: Int

        fileprivate init?(_ reads: LargeReads, bytes: Int) {
            guard reads.underWay.wrappingAdd(1, ordering: .relaxed).newValue <= LargeReads.limit else {
                reads.underWay.subtract(1, ordering: .relaxed)
                return nil
            }
            guard reads.memory.reserve(bytes) else {
                reads.underWay.subtract(1, ordering: .relaxed)
                return nil
            }
            self.reads = reads
            self.bytes = bytes
        }

        deinit {
            reads.memory.release(bytes)
            reads.underWay.subtract(1, ordering: .relaxed)
        }

        /// Reduces the share to `count` bytes, if it is larger.
        func shrink(to count: Int) {
            guard count < bytes else { return }
            reads.memory.release(bytes - count)
            bytes = count
        }

        /// Raises the share to `count` bytes, if it is smaller; throws if the memory is used up.
        func hold(_ count: Int) throws(EtcdError) {
            guard count > bytes else { return }
            guard reads.memory.reserve(count - bytes) else { throw .tooManyRequests }
            bytes = count
        }
    }

    /// The status for a client that is too slow. etcd has no such case, because it holds the whole response in memory.
    static let tooSlow = Status(
        .resourceExhausted, "etcdserver: the response was not read in time, and its view of the store cannot be kept")
}

/// A unary read in progress. The response's length is measured and its chunks are made on the readers' threads;
/// everything else happens on the call's event loop.
private final class UnaryRead: StreamHandler, @unchecked Sendable {
    private let call: UnaryCall
    private let slot: LargeReads.Slot
    private let confirm: @Sendable () throws(EtcdError) -> Void
    private let observe: @Sendable (LargeReads.Outcome) -> Void
    private let make: @Sendable () throws(EtcdError) -> ReadAnswer
    private let started = Clock.nanoseconds
    private let isOver = Atomic<Bool>(false)
    private var answer: ReadAnswer?
    private var progress: ResponseTimeout?
    private var isReading = false

    init(
        _ call: UnaryCall, _ slot: LargeReads.Slot, _ confirm: @escaping @Sendable () throws(EtcdError) -> Void,
        _ observe: @escaping @Sendable (LargeReads.Outcome) -> Void,
        _ make: @escaping @Sendable () throws(EtcdError) -> ReadAnswer
    ) {
        self.call = call
        self.slot = slot
        self.confirm = confirm
        self.observe = observe
        self.make = make
    }

    func begin() {
        call.onCancel { [self] _ in isOver.store(true, ordering: .relaxed) }
        prepare()
    }

    private func prepare() {
        slot.reads.readers.submit { [self] _ in
            // The call is over, so the response is not needed any more.
            if isOver.load(ordering: .relaxed) { return }
            do throws(EtcdError) {
                guard let answer = try prepared() else {
                    // Other reads have their turn between two steps.
                    return prepare()
                }
                observe(LargeReads.Outcome(start: started, answer: .success(answer)))
                let first = try answer.nextChunk(LargeReads.chunkBytes)
                call.eventLoop.execute { [self] in send(first: first, of: answer) }
            } catch {
                if answer?.length ?? 0 == 0 { observe(LargeReads.Outcome(start: started, answer: .failure(error))) }
                call.fail(Status(error))
            }
        }
    }

    /// Does one step of the preparation; nil if another one must follow.
    private func prepared() throws(EtcdError) -> ReadAnswer? {
        let answer: ReadAnswer
        if let begun = self.answer { answer = begun } else { answer = try make() }
        self.answer = answer
        let isPrepared = try answer.prepare()
        try slot.hold(answer.heldBytes)
        return isPrepared ? answer : nil
    }

    private func send(first chunk: [UInt8], of answer: ReadAnswer) {
        do throws(EtcdError) { try confirm() } catch { return call.fail(Status(error)) }
        guard answer.unwritten > 0 else {
            // The call releases this read when it is answered, so there is nothing else to end.
            self.answer = nil
            return call.respond(chunk)
        }
        guard !isOver.load(ordering: .relaxed) else { return }
        // Queued chunks are counted separately.
        slot.shrink(to: LargeReads.chunkBytes / 2 + answer.heldBytes)
        progress = ResponseTimeout(call.eventLoop, LargeReads.timeouts) { [weak self] in self?.giveUp() }
        call.beginReply(length: answer.length, source: self)
        call.continueReply(chunk)
        readNext()
    }

    private func readNext() {
        guard !isReading, !isOver.load(ordering: .relaxed), call.isWritable, let answer else { return }
        isReading = true
        slot.reads.readers.submit { [self] _ in
            let chunk = Result { try answer.nextChunk(LargeReads.chunkBytes) }
            call.eventLoop.execute { [self] in take(chunk, of: answer) }
        }
    }

    private func take(_ chunk: Result<[UInt8], any Error>, of answer: ReadAnswer) {
        isReading = false
        guard !isOver.load(ordering: .relaxed) else { return }
        do {
            let chunk = try chunk.get()
            if answer.unwritten == 0 { end() }
            progress?.note()
            call.continueReply(chunk)
            readNext()
        } catch {
            end()
            call.fail(Self.status(error))
        }
    }

    private func giveUp() {
        end()
        call.fail(LargeReads.tooSlow)
    }

    private func end() {
        isOver.store(true, ordering: .relaxed)
        progress?.end()
        progress = nil
        answer = nil
    }

    private static func status(_ error: any Error) -> Status {
        if let error = error as? EtcdError { return Status(error) }
        return Status(.internal, "\(error)")
    }

    func received(_ message: [UInt8]) {}
    func halfClosed() {}
    func writable() { readNext() }
    func cancelled(_ reason: CancelReason) { end() }
}
