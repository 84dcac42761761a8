import EtcdClient
import EtcdCommandLine
import Synchronization

/// Plays the mix against a filled store. All of it runs on the ``LoadThread``; times are seconds since its start.
final class KubernetesLoad: Sendable {
    /// The pacer's step. Latencies include up to that much.
    private static let tick = 0.001
    /// How often the chores look for work.
    private static let choreTick = 0.05
    /// Leases are granted so many ahead of their events, which then need not wait for them.
    private static let leasesAhead = 10
    /// API servers count the resources that they do not cache once a minute.
    private static let countInterval = 60
    /// A compaction gets Kubernetes' own interval before the run ends, however short the run's is.
    private static let compactionTimeout = 300.0
    /// Errors may have addresses and numbers in them. Further wordings are counted together.
    private static let maximumErrorTexts = 20

    private struct State {
        var report: KubernetesReport
        var schedules: [WriteSchedule]
        var audits: [WatchAudit]
        var grantedLeases: Int
        var period = LoadPeriod()
        var usage = LoadThread.usage
        /// No write is due after this.
        var end = Double.infinity
        /// When the list was due that has no response yet.
        var openList: Double?

        /// The number of the lease that the next event gets.
        var currentLease: Int {
            let mix = report.plan.mix
            return mix.eventLeases + schedules[KubernetesMix.Kind.events.rawValue].started / mix.eventsPerLease
        }

        var areWatchersCurrent: Bool { audits.allSatisfy { $0.newest >= schedules[$0.resource.kind.rawValue].newest } }
    }

    private let store: KubernetesStore
    private let plan: KubernetesPlan
    /// One for each resource, as in an API server.
    private let writers: [Etcd]
    /// In the order of the audits.
    private let watches: [Etcd.Watch]
    private let state: Mutex<State>
    private let began: ContinuousClock.Instant

    private var now: Double {
        let (seconds, attoseconds) = began.duration(to: .now).components
        return Double(seconds) + Double(attoseconds) / 1e18
    }

    /// Connects. `listed` has the watched resources in their order.
    init(_ store: KubernetesStore, listed: [WatchAudit], report: KubernetesReport) async throws {
        let mix = store.plan.mix
        let writers = try mix.resources.indices.map(store.client)
        for writer in writers { _ = try await writer.get(mix[.leases].key(0)) }
        let audits = listed.flatMap { repeatElement($0, count: store.plan.watchers) }
        var watches: [Etcd.Watch] = []
        for (number, audit) in audits.enumerated() {
            let keys = Etcd.KeyRange.prefix(audit.resource.prefix)
            watches.append(try await store.client(number).watch(keys, from: audit.newest + 1, previous: true))
        }
        var schedules = listed.map { WriteSchedule($0.resource, revisions: $0.revisions) }
        schedules.append(WriteSchedule(mix[.events], revisions: []))
        (self.store, self.plan, self.writers, self.watches) = (store, store.plan, writers, watches)
        state = Mutex(State(report: report, schedules: schedules, audits: audits, grantedLeases: mix.eventLeases))
        began = .now
    }

    func run() async throws -> KubernetesReport {
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in watches.indices { group.addTask { try await self.follow(number) } }
                group.addTask { try await self.rotateLeases() }
                group.addTask { try await self.list() }
                group.addTask { try await self.countEvents() }
                group.addTask { try await self.compact() }
                group.addTask {
                    try await self.pace()
                    try await self.awaitEvents()
                }
                // The compactions end, and then the writes. The others only throw.
                for _ in 0..<2 { try await group.next() }
                group.cancelAll()
            }
        } catch {
            try Task.checkCancellation()
            state.withLock { $0.report.ending = Shortfall(error) }
        }
        await closePeriod()
        return state.withLock { $0.report }
    }

    private func count(_ error: EtcdError) {
        state.withLock { state in
            let hasRoom = state.report.failures.count < Self.maximumErrorTexts
            let text = hasRoom || state.report.failures[error.message] != nil ? error.message : "other errors"
            state.report.failures[text, default: 0] += 1
            state.period.failedCalls += 1
        }
    }

    // MARK: Writes

    private func pace() async throws {
        try await withThrowingDiscardingTaskGroup { group in
            var planned = 0.0
            while true {
                let now = self.now
                for resource in plan.mix.resources {
                    while let stamp = startWrite(of: resource.kind, at: now, planned: planned) {
                        let delay = now - max(stamp.due, planned)
                        group.addTask {
                            try await self.write(stamp, of: resource)
                            // Its latency may count in a later period, which must not hold the delay against the cluster.
                            self.state.withLock { $0.period.clientDelays.add(delay) }
                        }
                    }
                }
                let (next, end) = state.withLock {
                    ($0.schedules.reduce(Double.infinity) { min($0, $1.nextDue) }, $0.end)
                }
                guard next <= end else { return }
                guard now - next < KubernetesStore.timeout else {
                    let isOwn = now - planned > KubernetesStore.timeout / 2
                    throw Shortfall(isOwn ? .client : .writes, "the writes fell \(Int(now - next)) s behind")
                }
                // A write that throws cancels the group, but not this task.
                guard !group.isCancelled else { return }
                planned = now + min(max(next - now, Self.tick), Self.choreTick)
                try await LoadThread.shared.pause(max(planned - self.now, Self.tick / 2))
            }
        }
    }

    private func startWrite(of kind: KubernetesMix.Kind, at now: Double, planned: Double) -> StampedValues.Stamp? {
        state.withLock { state in
            let time = min(now, state.end)
            guard kind != .events || state.currentLease < state.grantedLeases,
                let stamp = state.schedules[kind.rawValue].start(at: time)
            else { return nil }
            // Until `planned`, the write waited for the cluster or the tick.
            state.period.clientDelays.add(now - max(stamp.due, planned))
            return stamp
        }
    }

    /// Writes as an API server does: if the revision is as expected, and otherwise again with the one that it finds.
    private func write(_ stamp: StampedValues.Stamp, of resource: KubernetesMix.Resource) async throws {
        let (place, key) = (resource.kind.rawValue, resource.key(stamp.object))
        var stamp = stamp
        var revision: Int?
        do {
            while revision == nil {
                let result = try await writers[place].transaction(
                    if: [.modRevision(key) == stamp.replaced], then: [store.put(key, stamp, of: resource)],
                    else: [.get(key)])
                if result.succeeded {
                    revision = result.revision
                } else {
                    let found = result.results.first?.pairs.first?.modRevision ?? 0
                    try state.withLock { try $0.schedules[place].checkConflict(stamp, found: found) }
                    stamp.replaced = found
                }
            }
        } catch let error as EtcdError where !(EtcdError.noSpace ~= error) {
            count(error)
        }
        let latency = now - stamp.due
        state.withLock { state in
            state.schedules[place].finish(stamp.object, revision: revision)
            if resource.kind == .leases {
                state.period.leases.add(latency)
            } else {
                state.period.otherWrites.add(latency)
            }
        }
    }

    /// Revokes the oldest events' lease for each one that new events have filled. An expiry makes the same log entry,
    /// but its time would depend on how long the fill took.
    private func rotateLeases() async throws {
        var oldest = 0
        while true {
            let (current, granted) = state.withLock { ($0.currentLease, $0.grantedLeases) }
            if oldest < current - plan.mix.eventLeases {
                try await store.retrying(noting: count) { try await store.revoke(oldest) }
                oldest += 1
            } else if granted < current + Self.leasesAhead {
                try await store.retrying(noting: count) { try await store.grant(granted) }
                state.withLock { $0.grantedLeases += 1 }
            } else {
                try await LoadThread.shared.pause(Self.choreTick)
            }
        }
    }

    // MARK: Watches and reads

    private func follow(_ number: Int) async throws {
        for try await batch in watches[number].batches {
            let now = self.now
            try state.withLock { state in
                for event in batch.events {
                    let delay = now - (try state.audits[number].check(event, store.values))
                    state.period.events.add(delay)
                    guard delay < KubernetesStore.timeout else {
                        throw Shortfall(.watches, "a watcher fell \(Int(delay)) s behind")
                    }
                }
            }
        }
        throw Shortfall(.watches, "a watch ended")
    }

    private func awaitEvents() async throws {
        let deadline = now + KubernetesStore.timeout
        while !state.withLock({ $0.areWatchersCurrent }) {
            guard now < deadline else {
                throw Shortfall(.watches, "a watcher lacked events \(Int(KubernetesStore.timeout)) s after the writes")
            }
            try await LoadThread.shared.pause(Self.choreTick)
        }
        try state.withLock { state in
            for audit in state.audits {
                try audit.finish(acknowledged: state.schedules[audit.resource.kind.rawValue].revisions)
            }
        }
    }

    /// Lists the pods of one namespace each second.
    private func list() async throws {
        let pods = plan.mix[.pods]
        for second in 0... {
            try await Task.sleep(until: began + .seconds(second))
            state.withLock { $0.openList = Double(second) }
            try await store.retrying(noting: count) {
                let number = second % pods.namespaces
                let pairs = try await store.etcd.list(.prefix(pods.namespace(number))).pairs
                state.withLock { state in
                    state.period.lists.add(now - Double(second))
                    state.openList = nil
                }
                for pair in pairs { _ = try store.values.check(pair, of: pods) }
                guard pairs.count == pods.count(inNamespace: number) else {
                    throw Shortfall(
                        .correctness, "a list has \(pairs.count) of \(pods.count(inNamespace: number)) pods")
                }
            }
        }
    }

    /// Once an interval for each watcher, evenly spread. No list waits for a count, as none of an API server does.
    private func countEvents() async throws {
        for number in 0... {
            try await Task.sleep(until: began + Duration.seconds(number * Self.countInterval) / plan.watchers)
            try await store.retrying(noting: count) {
                _ = try await store.etcd.count(.prefix(plan.mix[.events].prefix))
            }
        }
    }

    // MARK: Compactions

    /// Compacts after each interval to the revision of the interval before, and then ends the writes.
    private func compact() async throws {
        var progress = ProgressLine { "\($0) s" }
        func wait(intervals: Double) async throws {
            defer { progress.finish() }
            while now < intervals * plan.interval {
                progress.update(Int(now), of: Int(plan.seconds))
                try await LoadThread.shared.pause(Self.choreTick)
            }
        }
        func newest() -> Int { state.withLock { $0.schedules.reduce(1) { max($0, $1.newest) } } }
        let etcd = store.etcd.timingOut(after: .seconds(max(plan.interval, Self.compactionTimeout)))
        try await wait(intervals: 1)
        var mark = newest()
        for number in 1...plan.compactions {
            await closePeriod()
            try await wait(intervals: Double(number + 1))
            // A shortened interval must not take from a watcher what five minutes would have left it.
            let revision = state.withLock { $0.audits.reduce(mark) { min($0, $1.newest) } }
            mark = newest()
            let start = now
            try await store.retrying(noting: count) {
                do { try await etcd.compact(at: revision, waiting: true) } catch EtcdError.compacted {}
            }
            state.withLock { $0.period.compaction = now - start }
            try await wait(intervals: start / plan.interval + KubernetesPlan.aftermath)
        }
        state.withLock { $0.end = now }
    }

    private func closePeriod() async {
        // Or a cluster that serves no list would have none that is late.
        state.withLock { state in if let due = state.openList { state.period.lists.add(self.now - due) } }
        let fileBytes = await store.fileBytes()
        let (now, usage) = (self.now, LoadThread.usage)
        let period = state.withLock { state in
            var period = state.period
            (period.end, period.fileBytes) = (now, fileBytes)
            period.clientRunning = (usage.running - state.usage.running) / (now - period.start)
            period.clientWaiting = (usage.waiting - state.usage.waiting) / (now - period.start)
            state.report.periods.append(period)
            (state.period, state.usage) = (LoadPeriod(start: now), usage)
            return period
        }
        complain("  \(KubernetesReport.line(period))")
    }
}

extension Shortfall {
    /// What an error that ends the run says about the cluster.
    init(_ error: any Error) {
        switch error {
        case let shortfall as Shortfall: self = shortfall
        case EtcdError.noSpace:
            self.init(.quota, "the database reached its quota; run etcdctl defrag, then etcdctl alarm disarm")
        case is Etcd.WatchCompactedError: self.init(.watches, "somebody else's compaction overtook a watcher")
        default: self.init(.calls, "a call failed for good: \(error)")
        }
    }
}
