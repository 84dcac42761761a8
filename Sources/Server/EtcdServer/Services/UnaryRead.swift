import EtcdAPI
import EtcdApplier
import EtcdMVCC
import EtcdRPC
import NIOCore
import NIOPosix
import Synchronization

/// A unary read in progress. The response's length is measured and its chunks are made on the readers' threads;
/// everything else happens on the call's event loop.
final class UnaryRead: StreamHandler, @unchecked Sendable {
    /// An uncached list lets the next one have its thread after this long, in nanoseconds, so that a short one is not held up.
    private static let turn: Int64 = 5_000_000

    private let call: UnaryCall
    private let reads: LargeReads
    private var diskReads: DiskReads
    private var threads: NIOThreadPool { reads.threads(for: diskReads) }
    private var claim: SharedBudget.Claim?
    /// Whether the response cannot be made again: it follows a write, or a compaction may remove its revision.
    private var waitsWithView = false
    /// Covers what such a response holds until it has its claim.
    private var reservation: SharedBudget.Claim?
    private let confirm: @Sendable () throws(EtcdError) -> Void
    private let observe: @Sendable (LargeReads.Outcome) -> Void
    private let make: @Sendable (StoreView) throws(EtcdError) -> ReadAnswer
    private let started = Clock.nanoseconds
    private let isOver = Atomic<Bool>(false)
    private var answer: ReadAnswer?
    private var release: ViewRelease?
    private var isReading = false
    private var isWatched = false
    private var hasBegunReply = false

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

    func beginAfterWrite(_ reservation: SharedBudget.Claim?) {
        (waitsWithView, self.reservation) = (true, reservation)
        begin()
    }

    func begin() {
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
                let hasMemory = claimMemory(for: answer)
                guard hasMemory || waitsWithView else {
                    self.answer = nil
                    return awaitMemory(for: answer)
                }
                // Other reads have their turn between two steps.
                guard isPrepared else { return prepare() }
                observe(LargeReads.Outcome(start: started, answer: .success(answer)))
                guard hasMemory else { return awaitMemory(for: answer) }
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

    private func neededBytes(for answer: ReadAnswer) -> Int {
        let queued = answer.length > LargeReads.chunkBytes ? LargeReads.streamingBytes - LargeReads.chunkBytes : 0
        return reads.claimed(for: answer.neededBytes(inChunksOf: LargeReads.chunkBytes) + queued)
    }

    /// Claims what `answer` takes, if there is room.
    private func claimMemory(for answer: ReadAnswer) -> Bool {
        let bytes = neededBytes(for: answer)
        claim?.resize(to: bytes)
        if claim == nil { claim = reads.memory.budget.take(bytes, for: call.connectionNumber) }
        if claim != nil {
            reservation = nil
        } else if !waitsWithView, let held = answer.bytesToKeepRevision {
            reservation = reads.reservations.take(held, for: call.connectionNumber)
            waitsWithView = reservation != nil
        }
        return claim != nil
    }

    /// A read that has given up its view begins again afterwards.
    private func awaitMemory(for answer: ReadAnswer) {
        let bytes = neededBytes(for: answer)
        call.eventLoop.execute { [self] in
            if bytes <= RequestMemory.smallMessage {
                return proceed(with: reads.memory.budget.adopt(bytes, for: call.connectionNumber))
            }
            if waitsWithView { watchView() }
            reads.admit(call, bytes: bytes, proceed)
            if waitsWithView { readNext() }
        }
    }

    private func proceed(with granted: SharedBudget.Claim) {
        (claim, reservation) = (granted, nil)
        if waitsWithView { readNext() } else { prepare() }
    }

    /// From here on, the read moves to newer views or ends rather than keep its own for long.
    private func watchView() {
        guard !isOver.load(ordering: .relaxed), !exchange(&isWatched, with: true) else { return }
        call.onCancel { [self] _ in end() }
        release?.watch(on: call.eventLoop, link: call.followLink()) { [weak self] in
            self?.giveUp()
        }
    }

    private func send(first chunk: [UInt8], of answer: ReadAnswer) {
        do throws(EtcdError) { try confirm() } catch { return call.fail(Status(error)) }
        guard answer.unwritten > 0 else {
            end()
            return call.respond(chunk)
        }
        guard !isOver.load(ordering: .relaxed) else { return }
        // Queued chunks are counted separately.
        claim?.resize(to: reads.claimed(for: LargeReads.chunkBytes / 2 + answer.heldBytes))
        watchView()
        hasBegunReply = true
        call.beginReply(length: answer.length, source: self)
        call.continueReply(chunk)
        readNext()
    }

    private func readNext() {
        guard !isReading, !isOver.load(ordering: .relaxed), let answer, let release else { return }
        let step = release.nextStep(
            isWritable: hasBegunReply ? call.isWritable : claim != nil, bytes: answer.unwritten, move: answer.move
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
            guard hasBegunReply else { return send(first: chunk, of: answer) }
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
