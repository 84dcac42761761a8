import EtcdAPI
import EtcdApplier
import EtcdInvariants
import EtcdMVCC
import EtcdRPC
import NIOCore
import NIOPosix
import Synchronization

/// A call whose response is sent in chunks.
protocol ChunkedCall: BudgetedCall {
    var eventLoop: any EventLoop { get }
    /// Whether the client takes another chunk.
    var isWritable: Bool { get }
    func end(with failure: Status)
}

/// A response that is read from a view of the store. It is used by one thread at a time.
protocol ChunkedSource: Sendable {
    associatedtype Call: ChunkedCall
    typealias Chunk = ChunkedRange.Message

    /// The view that it reads; nil if it reads none.
    var view: StoreView? { get }
    /// The memory for its next chunk and for all that it may hold besides, as far as it is measured.
    var neededBytes: Int { get }
    /// What it holds between two chunks.
    var heldBytes: Int { get }
    /// What it holds at most while it waits, if it names a revision and so cannot be made again later.
    var bytesToKeepRevision: Int? { get }
    var unwrittenBytes: Int { get }

    /// A step of measuring, which may raise `diskReads`. Returns true when that is done.
    func prepare(_ diskReads: inout DiskReads, newest: StoreView) throws(EtcdError) -> Bool
    /// Works on the next `chunk`, and may raise `diskReads`. Returns true when the chunk is complete.
    func fill(_ chunk: inout Chunk, _ diskReads: inout DiskReads, newest: StoreView) throws(EtcdError) -> Bool
    /// See `ChunkedRange.move(to:)`.
    func move(to newer: StoreView) -> Bool
    /// See `ChunkedRange.copy(_:)`.
    func copy(_ bytes: Int) throws(EtcdError)
    /// Sends `chunk` on the call's event loop, and ends the call after the last. Throws if the caller may not have it after all.
    func send(_ chunk: Chunk, isFirst: Bool, to call: Call, from read: any StreamHandler) throws(EtcdError)
}

/// A large read in progress. Its response is measured and its chunks are made on the readers' threads; everything else happens on
/// the call's event loop.
///
/// A read that finds no memory gives up its view, and begins again when its turn has come. It waits with its view only if it could
/// not be made again: it follows a write, or a compaction may remove its revision.
final class ChunkedRead<Source: ChunkedSource>: StreamHandler, @unchecked Sendable {
    private struct Open: Sendable {
        let source: Source
        let release: ViewRelease
    }

    private enum State {
        /// A reader's thread measures the response, and makes the first chunk if there is memory.
        case preparing
        /// It waits for memory without a view.
        case queued
        /// It waits with its view, for memory or for its client.
        case waiting(Open)
        /// A reader's thread makes a chunk or a copy.
        case reading(Open)
        case over
    }

    enum Memory {
        case lacking
        /// It waits with its view. The claim covers what it holds meanwhile, if that is worth counting.
        case reserved(SharedBudget.Claim?)
        case granted(SharedBudget.Claim)
        /// The first chunk has been sent, and the connection counts the chunks that are queued.
        case sending(SharedBudget.Claim)
    }

    private let call: Source.Call
    private let reads: LargeReads
    private let make: @Sendable (StoreView) throws(EtcdError) -> Source
    private let observe: @Sendable (Result<Source, EtcdError>) -> Void
    /// Only on the event loop.
    private var state = State.preparing
    /// Tells the readers' threads that the state is `over`.
    private let isOver = Atomic<Bool>(false)
    /// Belongs to a reader's thread while the state is `preparing`.
    private var memory: Memory
    /// Belongs to a reader's thread while the state is `preparing` or `reading`.
    private var diskReads: DiskReads

    /// Begins the read. The caller tells it when the call is cancelled.
    /// - Parameters:
    ///   - make: makes the response from the newest view.
    ///   - observe: is told when the response is measured.
    init(
        _ call: Source.Call, _ reads: LargeReads, _ diskReads: DiskReads, memory: Memory = .lacking,
        observing observe: @escaping @Sendable (Result<Source, EtcdError>) -> Void = { _ in },
        _ make: @escaping @Sendable (StoreView) throws(EtcdError) -> Source
    ) {
        (self.call, self.reads, self.diskReads, self.memory) = (call, reads, diskReads, memory)
        self.observe = observe
        self.make = make
        prepare(nil)
    }

    // MARK: On the readers' threads

    /// Other reads have their turn between two steps.
    private func step(_ body: @escaping @Sendable () throws -> Void) {
        reads.threads(for: diskReads).submit { [self] _ in
            guard !isOver.load(ordering: .relaxed) else { return }
            do { try body() } catch { onLoop { [self] in fail(error) } }
        }
    }

    private func onLoop(_ body: @escaping @Sendable () -> Void) {
        call.eventLoop.execute { [self] in if !isOver.load(ordering: .relaxed) { body() } }
    }

    private func prepare(_ begun: Open?) {
        step { [self] in
            let (open, isPrepared) = try measure(begun)
            let bytes = neededBytes(of: open.source)
            claim(bytes, for: open.source)
            if case .lacking = memory { return onLoop { [self] in queue(for: bytes) } }
            guard isPrepared else { return prepare(open) }
            observe(.success(open.source))
            if case .reserved = memory { return onLoop { [self] in wait(for: bytes, with: open) } }
            try fill(([], false), of: open)
        }
    }

    private func measure(_ begun: Open?) throws(EtcdError) -> (Open, isPrepared: Bool) {
        let newest = reads.publisher.latest()
        do throws(EtcdError) {
            let open: Open
            if let begun {
                open = begun
            } else {
                let source = try make(newest)
                open = Open(source: source, release: ViewRelease(source.view ?? newest, reads))
            }
            return (open, try open.source.prepare(&diskReads, newest: newest))
        } catch {
            observe(.failure(error))
            throw error
        }
    }

    private func neededBytes(of source: Source) -> Int {
        let queued = source.unwrittenBytes > LargeReads.chunkBytes ? LargeReads.chunkBytes : 0
        return reads.claimed(for: source.neededBytes + queued)
    }

    /// Takes the memory for the response if there is room, or else what it needs to wait with its view.
    private func claim(_ bytes: Int, for source: Source) {
        if case .granted(let claim) = memory { return claim.resize(to: bytes) }
        let (budget, connection) = (reads.memory.budget, call.connectionNumber)
        let isSmall = bytes <= RequestMemory.smallMessage
        if let claim = isSmall ? budget.adopt(bytes, for: connection) : budget.take(bytes, for: connection) {
            memory = .granted(claim)
        } else if case .lacking = memory, let held = source.bytesToKeepRevision,
            let reservation = reads.reservations.take(held, for: connection)
        {
            memory = .reserved(reservation)
        }
    }

    private func fill(_ begun: Source.Chunk, of open: Open) throws(EtcdError) {
        var chunk = begun
        guard try open.source.fill(&chunk, &diskReads, newest: reads.publisher.latest()) else {
            return step { [self, chunk] in try fill(chunk, of: open) }
        }
        onLoop { [self, chunk] in send(chunk, of: open) }
    }

    // MARK: On the event loop

    private func queue(for bytes: Int) {
        state = .queued
        reads.admit(call, bytes: bytes) { [self] claim in
            guard case .queued = state else { return }
            (state, memory) = (.preparing, .granted(claim))
            prepare(nil)
        }
    }

    private func wait(for bytes: Int, with open: Open) {
        pause(open)
        reads.admit(call, bytes: bytes) { [self] claim in
            memory = .granted(claim)
            advance()
        }
        advance()
    }

    /// From its first pause on, the read moves to newer views or ends rather than keep its own for long.
    private func pause(_ open: Open) {
        switch exchange(&state, with: .waiting(open)) {
        case .preparing:
            open.release.watch(on: call.eventLoop, link: call.followLink()) { [weak self] in
                self?.fail(LargeReads.tooSlow)
            }
        case .reading: break
        case .queued, .waiting, .over: invariantFailure("a read pauses only after a reader's thread has worked on it")
        }
    }

    private func advance() {
        guard case .waiting(let open) = state else { return }
        let isWritable =
            switch memory {
            case .lacking, .reserved: false
            case .granted: true
            case .sending: call.isWritable
            }
        let next = open.release.nextStep(
            isWritable: isWritable, bytes: open.source.unwrittenBytes, move: open.source.move
        ) { [weak self] in self?.advance() }
        switch next {
        case .wait: break
        case .end: fail(LargeReads.tooSlow)
        case .makeChunk:
            state = .reading(open)
            step { [self] in try fill(([], false), of: open) }
        case .copy:
            state = .reading(open)
            if reads.publisher.latest().isCold { diskReads = .many }
            step { [self] in
                try open.source.copy(LargeReads.chunkBytes)
                onLoop { [self] in
                    pause(open)
                    advance()
                }
            }
        }
    }

    private func send(_ chunk: Source.Chunk, of open: Open) {
        var isFirst = false
        if case .granted(let claim) = memory {
            (memory, isFirst) = (.sending(claim), true)
            if !chunk.isLast { claim.resize(to: reads.claimed(for: LargeReads.chunkBytes / 2 + open.source.heldBytes)) }
        }
        if !chunk.isLast {
            pause(open)
            open.release.noteChunk()
        }
        do { try open.source.send(chunk, isFirst: isFirst, to: call, from: self) } catch { return fail(error) }
        if chunk.isLast { end() } else { advance() }
    }

    private func fail(_ error: any Error) {
        end()
        call.end(with: (error as? EtcdError).map { Status($0) } ?? error as? Status ?? Status(.internal, "\(error)"))
    }

    private func end() {
        isOver.store(true, ordering: .relaxed)
        switch exchange(&state, with: .over) {
        case .waiting(let open), .reading(let open): open.release.end()
        case .preparing, .queued, .over: break
        }
    }

    func received(_ message: [UInt8]) {}
    func halfClosed() {}
    func writable() { advance() }
    func cancelled(_ reason: CancelReason) { end() }
}
