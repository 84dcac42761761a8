import EtcdBackend
import EtcdDisk
import EtcdMemberCore
import EtcdMetrics
import EtcdThreads
import Logging

/// The thread that carries out the ``BackendWork``, and releases objects that are slow to free.
final class BackendThread: Sendable {
    private enum Order: Sendable {
        case work(BackendWork.Order)
        /// Release a file after its last reader.
        case release(RetiredFile)
        case forget(Leftover)
        case stop
    }

    /// The polling interval for whether an object is still in use, in milliseconds.
    private static let usersPause: Int64 = 100

    private let mailbox = Mailbox<Order>()
    private let removal: GradualRemoval
    private let logger: Logger
    private let metrics: MemberMetrics
    private let tell: @Sendable (MemberLoop.Event) -> Void
    private let failed: @Sendable (any Error) -> Void

    /// A commit that is done, or a state machine that another one has replaced.
    private struct Leftover: @unchecked Sendable {
        private var object: AnyObject

        init(_ object: some AnyObject & Sendable) { self.object = object }

        /// Whether this is the last reference.
        mutating func isUnused() -> Bool { isKnownUniquelyReferenced(&object) }
    }

    /// - Parameters:
    ///   - removal: the disk whose removed files this thread reclaims.
    ///   - tell: receives the results of the orders.
    ///   - failed: called once after a fatal disk error; nothing is done after that.
    init(
        removal: GradualRemoval, logger: Logger, metrics: MemberMetrics,
        tell: @escaping @Sendable (MemberLoop.Event) -> Void,
        failed: @escaping @Sendable (any Error) -> Void
    ) {
        self.removal = removal
        self.logger = logger
        self.metrics = metrics
        self.tell = tell
        self.failed = failed
    }

    func send(_ order: BackendWork.Order) { mailbox.send(.work(order)) }

    /// Releases the file after its last reader is done. That happens on this thread because it is slow for a large
    /// file.
    func release(_ file: RetiredFile) { mailbox.send(.release(file)) }

    /// Releases `object`, which is large, once this is its last reference.
    func forget(_ object: some AnyObject & Sendable) { mailbox.send(.forget(Leftover(object))) }

    func stop() { mailbox.send(.stop) }

    func start(_ work: sending BackendWork) -> ServiceThread {
        nonisolated(unsafe) let work = work
        return ServiceThread("etcd-backend") { [self] in
            var run = Run(self, work)
            run.loop()
        }
    }

    /// The state of the running thread.
    private struct Run {
        let thread: BackendThread
        let work: BackendWork
        var pace: DefragmentationPace?
        var retired: [RetiredFile] = []
        var leftovers: [Leftover] = []
        /// When the last chunk of a removed file was freed, and when the next may be, in milliseconds.
        var lastGivingBack: Int64 = 0
        var nextGivingBack: Int64 = 0

        init(_ thread: BackendThread, _ work: BackendWork) {
            self.thread = thread
            self.work = work
            var stopwatch = CommitStopwatch()
            work.entering = { [disk = thread.metrics.disk] in stopwatch.enter($0, at: Clock.nanoseconds, disk) }
        }

        /// In milliseconds; nil if there is nothing to do until the next order.
        private var nextLook: Int64? {
            var next = pace.map { $0.nextStep / 1_000_000 } ?? .max
            if let scrub = work.scrub { next = min(next, scrub.nextStep) }
            if thread.removal.isUnderWay { next = min(next, nextGivingBack) }
            if !retired.isEmpty || !leftovers.isEmpty {
                next = min(next, Clock.milliseconds + BackendThread.usersPause)
            }
            return next == .max ? nil : next
        }

        mutating func loop() {
            var orders: [Order] = []
            while true {
                thread.mailbox.receive(into: &orders, until: nextLook)
                do {
                    for order in orders {
                        switch order {
                        case .work(let order): try carryOut(order)
                        case .release(let file): retired.append(file)
                        case .forget(let leftover): leftovers.append(leftover)
                        case .stop: return work.cancelDefragmentation()
                        }
                    }
                    while try defragmentIfDue(), pace?.keepsTurn == true {}
                    orders.removeAll()
                    for index in retired.indices.reversed() where retired[index].isUnused() {
                        thread.removal.take(retired.remove(at: index).file)
                    }
                    for index in leftovers.indices.reversed() where leftovers[index].isUnused() {
                        leftovers.remove(at: index)
                    }
                    giveBackIfDue()
                    scrubIfDue()
                } catch {
                    return thread.failed(error)
                }
            }
        }

        private func scrubIfDue() {
            let now = Clock.milliseconds
            guard now >= work.scrub?.nextStep ?? .max, let step = work.scrub?.step(at: now) else { return }
            thread.metrics.disk.scrubbedBytes.add(step.bytes)
            if step.completesPass { thread.metrics.disk.scrubPasses.add(1) }
            if let absence = step.absence { thread.note(absence) }
            if step.absence == .file { thread.tell(.databaseRemoved) }
        }

        private mutating func giveBackIfDue() {
            let now = Clock.milliseconds
            guard now >= nextGivingBack, thread.removal.isUnderWay else { return }
            let pause = thread.removal.giveBack(after: now - lastGivingBack)
            lastGivingBack = Clock.milliseconds
            nextGivingBack = lastGivingBack + pause
        }

        private mutating func carryOut(_ order: BackendWork.Order) throws {
            thread.mailbox.assertHeld()
            var isCommit = false
            if case .commit = order { isCommit = true }
            if case .defragment = order { pace = DefragmentationPace(startingAt: Clock.nanoseconds) }
            let start = Clock.nanoseconds
            var (last, snapshotBegan) = (start, start)
            try work.carryOut(order) { [thread] stage in
                let now = Clock.nanoseconds
                let disk = thread.metrics.disk
                switch stage {
                case .committed: disk.backendCommit.observe(nanoseconds: now - last)
                case .madeSnapshot: snapshotBegan = now
                case .encodedSnapshot: disk.snapshotEncoding.observe(nanoseconds: now - last)
                case .wroteSnapshot: break
                case .synchronizedSnapshot: disk.snapshotSync.observe(nanoseconds: now - last)
                case .savedSnapshot: disk.snapshotSave.observe(nanoseconds: now - snapshotBegan)
                case .removed(let paths):
                    for path in paths { thread.logger.info("purged", metadata: ["path": .string(path)]) }
                case .postponed(let what, let error): thread.notePostponed(what, error)
                }
                last = now
            } tell: { [thread] event in
                thread.tell(event)
            }
            // That is when etcd notices, and exits. This member may have the last copy open.
            if case .purge = order { thread.note(hasLostFiles: work.hasLostFiles) }
            if isCommit { pace?.committed(from: start, to: Clock.nanoseconds) }
            if work.defragmentation == nil { pace = nil }
        }

        /// Returns whether it took a step.
        private mutating func defragmentIfDue() throws -> Bool {
            thread.mailbox.assertHeld()
            let start = Clock.nanoseconds
            guard let due = pace?.nextStep, due <= start, let defragmentation = work.defragmentation else {
                return false
            }
            let result = try work.stepDefragmentation()
            let end = Clock.nanoseconds
            switch result {
            case nil: pace?.stepped(from: start, to: end)
            case .success?:
                guard let report = pace?.report(lastStepFrom: start, to: end) else { return false }
                pace = nil
                thread.tell(.defragmented(defragmentation, .done(report)))
            case .failure(let error)?:
                pace = nil
                thread.tell(.defragmented(defragmentation, .failed(error)))
            }
            return true
        }
    }

    private func note(hasLostFiles: Bool) {
        metrics.disk.hasLostFiles.set(hasLostFiles)
        guard hasLostFiles else { return }
        logger.error(
            "the WAL or the database is no longer in the data directory; the next start will not find this member's data",
            metadata: ["advice": "unless that was meant, run `etcdctl snapshot save` before this member stops"])
    }

    private func note(_ absence: ScrubTarget.Absence) {
        switch absence {
        case .file: logger.error("the database file was removed; writing it back from the open file")
        case .place:
            logger.error(
                "the database file or its directory was moved, removed or replaced; this member goes on with the open file",
                metadata: ["advice": "unless that was meant, run `etcdctl snapshot save` before this member stops"])
        case .checksums:
            logger.warning(
                "failed to write the checksums of the backend; they stay in force in memory",
                metadata: ["advice": "make room on the disk; writing the file is tried again every ten seconds"])
        }
    }

    private func notePostponed(_ what: BackendWork.Postponed, _ error: any Error) {
        switch what {
        case .autopilot: logger.warning("failed to write member/autopilot", metadata: ["error": .string("\(error)")])
        case .segment:
            logger.warning(
                "failed to preallocate the next segment of the write-ahead log",
                metadata: ["error": .string("\(error)")])
        case .history: logger.warning("failed to write member/history", metadata: ["error": .string("\(error)")])
        case .removal: logger.warning("failed to purge files", metadata: ["error": .string("\(error)")])
        }
    }
}
