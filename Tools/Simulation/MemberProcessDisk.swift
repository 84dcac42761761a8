import EtcdBackend
import EtcdDataDirectory
import EtcdMemberCore
import EtcdRaftMessages
import EtcdWriteAheadLog

/// What the log's thread has to do.
struct LogWork {
    /// Of the old segment, of the new one, and of their directory.
    static let syncsOfNewSegment = 3

    var orders: [LogBatch.Order] = []
    var isBusy = false
    var segment = ""
}

/// What the backend's thread has to do.
struct BackendQueue {
    let work: BackendWork
    var orders: [BackendWork.Order] = []
    var isBusy = false
    /// Whether the defragmentation that is under way may take its next step.
    var isStepDue = false
    /// To be called right before the first step of the next defragmentation.
    var beforeDefragmentation: [() -> Void] = []
}

/// The threads that wait for the disk.
extension MemberProcess {
    /// A step of the scrub falls between two orders, which take effect at once.
    private func scrubLater() {
        guard let due = backendWork.work.scrub?.nextStep else { return }
        later(min(max(1, due - now), 1_000) * 1_000) { [self] in
            if backendWork.work.scrub?.step(at: now).absence == .file {
                send(.loop(.databaseRemoved))
            }
            scrubLater()
        }
    }

    func beginLog() {
        scrubLater()
        logWork.segment = opened.log.tailPath
        order(.prepareSegment(opened.log))
    }

    func order(_ order: LogBatch.Order) {
        logWork.orders.append(order)
        workOnLog()
    }

    /// Takes all that was ordered, writes it, synchronises once, and says so.
    private func workOnLog() {
        guard !logWork.isBusy, !logWork.orders.isEmpty else { return }
        logWork.isBusy = true
        later(random.delay(around: 10)) { [self] in
            let orders = logWork.orders
            logWork.orders = []
            var written: LogBatch?
            let isWritten = attempt("write-ahead log") {
                written = try LogBatch(orders.map(spoilt), to: opened.log, opened.snapshots)
            }
            guard isWritten, let batch = written else { return }
            let appended = orders.compactMap { order in
                if case .append(let message) = order { message } else { nil }
            }
            let tellsEarly = makes(.acknowledgesBeforeSynchronizing)
            if tellsEarly { acknowledge(appended) }
            world.recorder.note(.logWritten, machine.number, UInt64(appended.count), opened.log.lastIndex)
            let time = newSegmentTime() + (batch.mustSynchronize ? machine.synchronizationTime() : 0)
            afterDisk(time) { [self] in finish(batch, tellsEarly ? [] : appended) }
        }
    }

    /// What it adds under lasting conditions if the log has just begun a segment.
    private func newSegmentTime() -> Int64 {
        guard let sync = machine.diskSpeed.lasting, opened.log.tailPath != logWork.segment else { return 0 }
        let time = Int64(LogWork.syncsOfNewSegment) * sync
        world.progress?.holdUp(for: time)
        return time
    }

    /// Runs `body` after `time` microseconds, or as much later as the disk has stopped.
    private func afterDisk(_ time: Int64, _ body: @escaping () -> Void) {
        later(time) { [self] in
            if time > 0 && machine.diskSpeed.isStopped { afterDisk(100_000, body) } else { body() }
        }
    }

    private func spoilt(_ order: LogBatch.Order) -> LogBatch.Order {
        guard makes(.forgetsHardState), case .append(var message) = order, message.snapshot == nil
        else { return order }
        (message.term, message.vote, message.commit) = (0, 0, 0)
        return .append(message)
    }

    private func acknowledge(_ appended: [Message]) {
        for message in appended { world.observer.appended(message, on: machine.number) }
        if !appended.isEmpty { tellRaft(.appended(appended)) }
    }

    private func finish(_ batch: LogBatch, _ appended: [Message]) {
        let isDone = attempt("write-ahead log") {
            if batch.mustSynchronize { try opened.log.synchronize() }
            batch.finish(opened.log)
            acknowledge(appended)
            for record in batch.records {
                try record.write(to: opened.log)
                world.recorder.note(
                    .snapshotSaved, machine.number, record.snapshot.metadata.index, record.snapshot.metadata.term)
                send(.loop(.snapshotSaved(record.snapshot)))
            }
        }
        guard isDone else { return }
        world.recorder.note(.logSynchronized, machine.number, UInt64(appended.count), opened.log.lastIndex)
        if opened.log.tailPath != logWork.segment {
            logWork.segment = opened.log.tailPath
            order(.prepareSegment(opened.log))
        }
        logWork.isBusy = false
        workOnLog()
    }

    func order(_ order: BackendWork.Order) {
        var order = order
        if case .purge(let index, var needed) = order {
            if makes(.purgesAsFollower), !core.isLeader { needed.from = .max }
            order = .purge(snapshotIndex: index, needed: needed)
            judgePurge(snapshotIndex: index, needed: needed)
        }
        backendWork.orders.append(order)
        workOnBackend()
    }

    private func workOnBackend() {
        guard !backendWork.isBusy else { return }
        // An order waits for one step at the most.
        if backendWork.isStepDue, backendWork.orders.isEmpty || random.one(in: 2) { return stepDefragmentation() }
        guard !backendWork.orders.isEmpty else { return }
        backendWork.isBusy = true
        let order = backendWork.orders.removeFirst()
        var time = random.delay(around: 20)
        if case .commit = order { time += machine.synchronizationTime(count: 2) }
        if case .restore = order { time += machine.synchronizationTime(count: 4) }
        afterDisk(time) { [self] in
            if case .defragment = order {
                for begins in backendWork.beforeDefragmentation { begins() }
                backendWork.beforeDefragmentation = []
                backendWork.isStepDue = true
            }
            let isDone = attempt("backend") {
                if makes(.defragmentsWithoutChanges), case .commit(let job, nil) = order {
                    try job.run()
                    return send(.loop(.committed(job, nil)))
                }
                if makes(.takesAnySnapshot), case .compareSnapshot = order {
                    return send(.loop(.snapshotCompared(.continues)))
                }
                if makes(.purgesLate), case .prepareSegment(let log) = order {
                    try? log.prepareNextSegment()
                    return judgeEarlyPurge()
                }
                var failure: (any Error)?
                try backendWork.work.carryOut(order) { stage in
                    if case .postponed(_, let error) = stage { failure = error }
                } tell: { event in
                    note(event)
                    send(.loop(event))
                }
                // What may be postponed on a bad disk may not be once the power is gone.
                if let failure, machine.powerIsLost { throw failure }
                if failure == nil, case .prepareSegment = order { judgeEarlyPurge() }
            }
            guard isDone else { return }
            if backendWork.work.defragmentation == nil { backendWork.isStepDue = false }
            backendWork.isBusy = false
            workOnBackend()
        }
    }

    private func note(_ event: MemberLoop.Event) {
        guard case .committed(let job, let snapshot) = event else { return }
        world.recorder.note(
            .backendCommitted, machine.number, UInt64(job.operations), snapshot?.metadata.index ?? 0, 0,
            "\(core.applier.backend.fileSize) bytes before")
    }

    // MARK: Defragmentation

    /// One step of the copy; a pause follows in which others have the disk.
    private func stepDefragmentation() {
        guard let defragmentation = backendWork.work.defragmentation else { return }
        backendWork.isStepDue = false
        backendWork.isBusy = true
        later(random.delay(around: 20) + machine.synchronizationTime()) { [self] in
            let isFine = attempt("defragmentation") {
                let result = try backendWork.work.stepDefragmentation()
                world.recorder.note(.defragmentationStep, machine.number)
                switch result {
                case nil:
                    later(random.delay(around: 4_000)) { [self] in
                        backendWork.isStepDue = backendWork.work.defragmentation != nil
                        workOnBackend()
                    }
                case .success?:
                    let report = DefragmentationReport(
                        nanoseconds: 0, pauseNanoseconds: 0, longestStepNanoseconds: 0)
                    send(.loop(.defragmented(defragmentation, .done(report))))
                case .failure(let error)?:
                    if machine.powerIsLost { throw error }
                    send(.loop(.defragmented(defragmentation, .failed(error))))
                }
            }
            guard isFine else { return }
            backendWork.isBusy = false
            workOnBackend()
        }
    }
}

extension SimulatedMachine {
    /// Keeps the database that came with a leader's snapshot; says whether it is safely there.
    func receive(_ message: Message, _ database: BackendSnapshot, in snapshots: SnapshotDirectory) -> Bool {
        guard let index = message.snapshot?.metadata.index else { return false }
        let path = snapshots.databasePath(index: index)
        mayLackChecksums = true
        do {
            if disk.exists(path) { return true }
            let file = try disk.open(path + ".tmp", .create)
            try file.truncate(to: 0)
            var offset = 0
            try database.write { bytes in
                try file.write(bytes, at: offset)
                offset += bytes.count
            }
            if world.settings.mistake != .trustsSnapshotFile { try file.synchronize() }
            file.close()
            try SentDatabase.check(path + ".tmp", index: index, on: disk)
            try disk.rename(path + ".tmp", to: path)
            try disk.synchronizeDirectory(snapshots.path)
            return true
        } catch {
            if powerIsLost { fail("snapshot", error) }
            return false
        }
    }
}
