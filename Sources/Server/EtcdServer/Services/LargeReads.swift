import EtcdAPI
import EtcdApplier
import EtcdMVCC
import EtcdRPC
import NIOCore
import NIOPosix
import Synchronization

/// Reads whose responses may be large. The responses are made on the readers' threads, chunk by chunk as clients take
/// them. A read holds a view of the store only while it has its memory, and only for a limited time.
final class LargeReads: Sendable {
    /// The memory for responses that clients have not read yet, over all connections.
    static let memoryLimit = 512 << 20
    /// The size of a chunk of a response. A response that is not larger is sent as a whole.
    static let chunkBytes = 512 << 10
    /// How long a read may keep one view: while its client reads no chunk, and in all.
    static let timeouts = ResponseTimeout.Limits(chunk: .seconds(60), whole: .minutes(10))

    let memory: ResponseMemory
    let copies: CopyMemory
    let readers: NIOThreadPool
    private let diskReaders: NIOThreadPool
    let publisher: StorePublisher
    /// The member's; 0 or less for none.
    let quota: Int

    init(
        readers: NIOThreadPool, diskReaders: NIOThreadPool, memory: ResponseMemory, publisher: StorePublisher,
        quota: Int
    ) {
        self.quota = quota
        self.readers = readers
        self.diskReaders = diskReaders
        self.memory = memory
        copies = CopyMemory(limit: memory.limit)
        self.publisher = publisher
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
        UnaryRead(call, self, diskReads, confirm, observe, make).begin()
    }

    /// Sends the response to a write. That has waited for its `claim` before it was applied, and does not wait again with a view.
    func send(_ answer: ReadAnswer, to call: UnaryCall, claim: SharedBudget.Claim?) {
        guard !call.isCancelled else { return }
        UnaryRead(call, self, .few, {}, { _ in }, { _ in answer })
            .begin(with: claim ?? memory.budget.adopt(Self.chunkBytes, for: call.connectionNumber))
    }

    /// Runs `copy` for the bytes of a chunk on a reader's thread, and `then` with its error on `eventLoop`.
    func copyChunk(
        by copy: @escaping @Sendable (Int) throws(EtcdError) -> Void, on eventLoop: any EventLoop,
        then: @escaping @Sendable (EtcdError?) -> Void
    ) {
        threads(for: publisher.latest().isCold ? .many : .few).submit { _ in
            var failure: EtcdError?
            do throws(EtcdError) { try copy(Self.chunkBytes) } catch { failure = error }
            eventLoop.execute { [failure] in then(failure) }
        }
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
    func claimed(for bytes: Int) -> Int { min(bytes, memory.limit / 2) }

    /// The status for a client that is too slow. etcd has no such case, because it holds the whole response in memory.
    static let tooSlow = Status(
        .resourceExhausted, "etcdserver: the response was not read in time, and its view of the store cannot be kept")
}

/// A unary read in progress. The response's length is measured and its chunks are made on the readers' threads;
/// everything else happens on the call's event loop.
private final class UnaryRead: StreamHandler, @unchecked Sendable {
    /// An uncached list lets the next one have its thread after this long, in nanoseconds, so that a short one is not held up.
    private static let turn: Int64 = 5_000_000

    private let call: UnaryCall
    private let reads: LargeReads
    private var diskReads: DiskReads
    private var threads: NIOThreadPool { reads.threads(for: diskReads) }
    private var claim: SharedBudget.Claim?
    private let confirm: @Sendable () throws(EtcdError) -> Void
    private let observe: @Sendable (LargeReads.Outcome) -> Void
    private let make: @Sendable (StoreView) throws(EtcdError) -> ReadAnswer
    private let started = Clock.nanoseconds
    private let isOver = Atomic<Bool>(false)
    private var answer: ReadAnswer?
    private var release: ViewRelease?
    private var isReading = false

    init(
        _ call: UnaryCall, _ reads: LargeReads, _ diskReads: DiskReads,
        _ confirm: @escaping @Sendable () throws(EtcdError) -> Void,
        _ observe: @escaping @Sendable (LargeReads.Outcome) -> Void,
        _ make: @escaping @Sendable (StoreView) throws(EtcdError) -> ReadAnswer
    ) {
        self.call = call
        self.reads = reads
        self.diskReads = diskReads
        self.confirm = confirm
        self.observe = observe
        self.make = make
    }

    func begin(with claim: SharedBudget.Claim? = nil) {
        self.claim = claim
        call.onCancel { [self] _ in isOver.store(true, ordering: .relaxed) }
        prepare()
    }

    private func prepare() {
        threads.submit { [self] _ in
            // The call is over, so the response is not needed any more.
            if isOver.load(ordering: .relaxed) { return }
            do throws(EtcdError) {
                let answer: ReadAnswer
                if let begun = self.answer {
                    answer = begun
                } else {
                    let view = reads.publisher.latest()
                    answer = try make(view)
                    release = ViewRelease(answer.ranges.first?.view ?? view, reads)
                }
                self.answer = answer
                let isPrepared = try answer.prepare(&diskReads, newest: reads.publisher.latest())
                guard hasMemory(for: answer) else { return }
                // Other reads have their turn between two steps.
                guard isPrepared else { return prepare() }
                observe(LargeReads.Outcome(start: started, answer: .success(answer)))
                makeChunk(of: answer) { [self] first in
                    switch first {
                    case .success(let first): send(first: first, of: answer)
                    case .failure(let error): call.fail(Self.status(error))
                    }
                }
            } catch {
                if answer?.length ?? 0 == 0 { observe(LargeReads.Outcome(start: started, answer: .failure(error))) }
                call.fail(Status(error))
            }
        }
    }

    /// Runs on one of the `threads`, and calls `body` on the event loop unless the call is over.
    private func makeChunk(
        of answer: ReadAnswer, after begun: [UInt8] = [],
        _ body: @escaping @Sendable (Result<[UInt8], any Error>) -> Void
    ) {
        let result: Result<[UInt8], any Error>
        do {
            var chunk = begun
            let end = Clock.nanoseconds + Self.turn
            guard
                try answer.fill(&chunk, until: LargeReads.chunkBytes, &diskReads, hasTime: { Clock.nanoseconds < end })
            else {
                return threads.submit { [self, chunk] _ in
                    if !isOver.load(ordering: .relaxed) { makeChunk(of: answer, after: chunk, body) }
                }
            }
            result = .success(chunk)
        } catch {
            result = .failure(error)
        }
        call.eventLoop.execute { body(result) }
    }

    /// Claims what `answer` takes. If there is no room, the read gives up its view, waits, and begins again.
    private func hasMemory(for answer: ReadAnswer) -> Bool {
        let bytes = reads.claimed(for: answer.neededBytes(inChunksOf: LargeReads.chunkBytes))
        claim?.resize(to: bytes)
        if claim == nil { claim = reads.memory.budget.take(bytes, for: call.connectionNumber) }
        if claim != nil { return true }
        self.answer = nil
        call.eventLoop.execute { [self] in
            if bytes <= RequestMemory.smallMessage, !call.isOverdrawn {
                claim = reads.memory.budget.adopt(bytes, for: call.connectionNumber)
                return prepare()
            }
            reads.admit(call, bytes: bytes) { [self] granted in
                claim = granted
                prepare()
            }
        }
        return false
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
        claim?.resize(to: reads.claimed(for: LargeReads.chunkBytes / 2 + answer.heldBytes))
        release?.watch(on: call.eventLoop, link: call.followLink()) { [weak self] in
            self?.giveUp()
        }
        call.beginReply(length: answer.length, source: self)
        call.continueReply(chunk)
        readNext()
    }

    private func readNext() {
        guard !isReading, !isOver.load(ordering: .relaxed), let answer, let release else { return }
        let step = release.nextStep(
            isWritable: call.isWritable, bytes: answer.unwritten, on: call.eventLoop, move: answer.move
        ) { [weak self] in
            self?.readNext()
        }
        isReading = step != .wait
        switch step {
        case .wait: break
        case .end: giveUp()
        case .copy:
            reads.copyChunk(by: answer.copy, on: call.eventLoop) { [self] error in
                isReading = false
                if let error { take(.failure(error), of: answer) } else { readNext() }
            }
        case .makeChunk:
            threads.submit { [self] _ in makeChunk(of: answer) { [self] chunk in take(chunk, of: answer) } }
        }
    }

    private func take(_ chunk: Result<[UInt8], any Error>, of answer: ReadAnswer) {
        isReading = false
        guard !isOver.load(ordering: .relaxed) else { return }
        do {
            let chunk = try chunk.get()
            if answer.unwritten == 0 { end() }
            release?.noteChunk()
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
        release.take()?.end()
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
