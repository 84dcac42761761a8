import EtcdAPI
import EtcdApplier
import EtcdMVCC

/// What the chunked responses of a process share. The limits are so small that a few responses reach them.
struct ResponseWork {
    let copies: CopyMemory
    let quotaMargin: Int
    /// In microseconds.
    let timeout: Int64
    /// What each turn finds of the memory for responses.
    let inlineRoom: Int
    /// The rests of the responses that are being copied, counted apart from `copies`.
    fileprivate var copiedBytes = 0

    init(random: SimulationRandom) {
        var random = random
        copies = CopyMemory(limit: random.pick([300, 1_500, 4_000, 1 << 20]))
        quotaMargin = random.pick([50_000, HeldView.quotaMargin])
        timeout = random.pick([300_000, 1_000_000, 60_000_000])
        inlineRoom = random.pick([0, 500, .max, .max])
    }
}

/// A response that is measured in steps and sent in chunks, to a client that may stall.
final class SimulatedResponse {
    private let process: MemberProcess
    private let answer: ReadAnswer
    /// If the one range of `answer` is sent as `RangeStream` does.
    private var stream: (range: ChunkedRange, header: ResponseHeader)?
    private let reply: (MemberProcess.Reply) -> Void
    private var diskReads: DiskReads
    private var held: HeldView?
    private var written: [UInt8] = []
    private var stalledUntil: Int64 = 0
    private var timesOutAt = Int64.max
    /// The largest file that it has had a view of.
    private var fileSize: Int
    private var hasFailedToMove = false
    /// Its rest, once it could not move and has found room for a copy.
    private var copiedBytes = 0 { didSet { process.responses.copiedBytes += copiedBytes - oldValue } }

    private var world: World { process.world }
    private var unwritten: Int { stream?.range.unwrittenBytes ?? answer.unwritten }
    private var member: Int { process.machine.number }
    private var newest: StoreView { process.core.applier.store.publisher.latest() }

    init(
        _ answer: ReadAnswer, _ diskReads: DiskReads, by process: MemberProcess,
        reply: @escaping (MemberProcess.Reply) -> Void
    ) {
        (self.answer, self.diskReads, self.process, self.reply) = (answer, diskReads, process, reply)
        let view = answer.ranges.first?.view ?? process.core.applier.store.publisher.latest()
        let shared = process.responses
        fileSize = view.fileSize
        held = HeldView(
            view, copies: process.makes(.copiesWithoutLimit) ? CopyMemory(limit: shared.copies.limit) : shared.copies,
            quota: process.makes(.readsIntoQuota) ? 0 : Int(process.core.settings.quotaBytes),
            margin: shared.quotaMargin)
    }

    func begin() { afterStep(prepare) }

    /// The client gets the stream's messages merged.
    func beginStream(_ header: ResponseHeader) {
        stream = answer.ranges.first.map { ($0, header) }
        afterStep(makeChunk)
    }

    /// Some steps lie so far apart that commits, compactions and defragmentations fall between them.
    private func afterStep(_ body: @escaping () throws(EtcdError) -> Void) {
        after(process.random.delay(around: process.random.one(in: 30) ? 150_000 : 100), body)
    }

    private func after(_ delay: Int64, _ body: @escaping () throws(EtcdError) -> Void) {
        process.later(delay) { [self] in
            // A member that stops has ended its calls, and closes the file that the view reads.
            guard process.stopStage == .running || process.stopStage == .handingOver else { return }
            do throws(EtcdError) { try body() } catch {
                // A transaction's revisions are checked after its comparisons. Its client judges the refusal.
                let isRefused = answer.ranges.isEmpty && (error == .compacted || error == .futureRevision)
                world.recorder.check(
                    isRefused || process.core.isDamaged, "m\(member) cannot finish a response: \(error)")
                end(.failure(error))
            }
        }
    }

    private func end(_ result: MemberProcess.Reply) {
        (held, copiedBytes) = (nil, 0)
        reply(result)
    }

    private func prepare() throws(EtcdError) {
        let isPrepared = try answer.prepare(pairs: 1 + process.random.below(30), &diskReads, newest: newest)
        guard isPrepared else { return afterStep(prepare) }
        // A write's response waits for its memory as for a slow client.
        guard mayStall() else { return try makeChunk() }
        world.recorder.note(.responseWaited, member)
        try step()
    }

    private func makeChunk() throws(EtcdError) {
        let limit = 1 + process.random.below(600)
        guard let (range, header) = stream else { return try continueChunk([], until: limit) }
        let pairs = 1 + process.random.below(30)
        guard let message = try range.nextMessage(header, until: limit, pairs: pairs, &diskReads, newest: newest) else {
            return afterStep(makeChunk)
        }
        let decoded = try? Etcdserverpb_RangeStreamResponse(serializedBytes: Array(message.parts.joined()))
        guard let chunk: [UInt8] = try? decoded?.rangeResponse.serializedBytes() else {
            return world.recorder.violate("a message of a stream does not decode")
        }
        if process.makes(.repeatsStreamMessages) { written += chunk }
        send(chunk, isLast: message.isLast)
    }

    private func continueChunk(_ begun: [UInt8], until limit: Int) throws(EtcdError) {
        var chunk = begun
        if process.makes(.blocksSharedReaders) {
            chunk = try answer.nextChunk(limit)
        } else if try !answer.fill(&chunk, until: limit, &diskReads, hasTime: { process.random.one(in: 2) }) {
            return after(100) { [self] () throws(EtcdError) in try continueChunk(chunk, until: limit) }
        }
        send(chunk, isLast: unwritten == 0)
    }

    private func send(_ chunk: [UInt8], isLast: Bool) {
        judgeThread(of: chunk)
        written += chunk
        if isLast {
            world.recorder.note(.readInChunks, member, UInt64(written.count))
            return end(.success(written))
        }
        _ = mayStall()
        afterStep(step)
    }

    /// Starts the timeout for the next chunk, and returns whether that has to wait.
    private func mayStall() -> Bool {
        let now = world.simulator.now
        timesOutAt = now + process.responses.timeout
        guard world.lasting == nil, !world.isHealed, unwritten > 100, process.random.one(in: 6) else { return false }
        stalledUntil = now + process.random.delay(around: 1_000_000)
        return true
    }

    private func step() throws(EtcdError) {
        let now = world.simulator.now
        let isWritable = now >= stalledUntil
        if !isWritable, now >= timesOutAt {
            timesOutAt = now + process.responses.timeout
            if process.makes(.endsSlowReads) { _ = held?.timeOut() }
            if held?.timeOut() == true { return giveUp(.readTimedOut) }
        }
        let view = process.makes(.keepsCompactedView) ? answer.ranges.first?.view ?? newest : newest
        if copiedBytes > 0 { copiedBytes = unwritten }
        switch held?.nextStep(newest: view, isWritable: isWritable, bytes: unwritten, move: move) {
        case .makeChunk: try makeChunk()
        case .copy:
            world.recorder.note(.readCopied, member)
            world.recorder.check(copiedBytes > 0, "m\(member) copies responses beyond the memory for them")
            try answer.copy(1 + process.random.below(600))
            if process.makes(.losesCopiedPairs) { _ = try answer.nextChunk(1) }
            afterStep(step)
        case .wait:
            judgeWait()
            after(HeldView.waitMilliseconds * 1_000, step)
        case .end, nil: giveUp(.readEndedNearQuota)
        }
    }

    private func move(to view: StoreView) -> Bool {
        if answer.move(to: view) {
            world.recorder.note(.readMoved, member)
            fileSize = max(fileSize, view.fileSize)
            return true
        }
        hasFailedToMove = true
        if hasRoom { copiedBytes = unwritten }
        return false
    }

    private var hasRoom: Bool {
        process.responses.copiedBytes - copiedBytes + unwritten <= process.responses.copies.limit
    }

    private func giveUp(_ cause: Recorder.Kind) {
        world.recorder.note(cause, member)
        world.recorder.check(hasFailedToMove, "m\(member) ends a read that could go on in a newer view")
        end(.failure(EtcdError(.unavailable, "the stream ended within a message")))
    }

    /// A read keeps the pages that a compaction frees only for want of memory, and not until the file nears its quota.
    private func judgeWait() {
        let newest = newest
        guard answer.ranges.contains(where: { $0.view.compactedRevision < newest.compactedRevision }) else { return }
        world.recorder.check(hasFailedToMove && !hasRoom, "m\(member) needlessly keeps a view from before a compaction")
        world.recorder.check(
            newest.fileSize <= max(fileSize, Int(process.core.settings.quotaBytes) - process.responses.quotaMargin),
            "m\(member) keeps freed pages for a read while its file grows to \(newest.fileSize) bytes")
    }

    /// The threads that cached reads share wait for a few pairs at most. A chunk of a range is a response of its own.
    private func judgeThread(of chunk: [UInt8]) {
        guard diskReads != .many, !hasFailedToMove, answer.ranges.count == 1, let view = answer.ranges.first?.view,
            view.isCold, let pairs = try? Etcdserverpb_RangeResponse(serializedBytes: chunk).kvs
        else { return }
        let cold = pairs.count { !$0.value.isEmpty && view.coldCount(of: [UInt8]($0.key), at: $0.modRevision) != nil }
        world.recorder.check(cold <= DiskReads.fewPages, "m\(member) reads \(cold) uncached pairs on a shared thread")
    }
}
