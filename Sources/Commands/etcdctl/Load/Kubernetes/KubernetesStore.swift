import EtcdClient
import EtcdCommandLine
import Synchronization

/// The benchmark's keys and leases in the cluster: makes, lists and removes them.
final class KubernetesStore: Sendable {
    /// The seconds that a cluster may be away or behind before the run ends. Kubernetes gives up on nodes soon after.
    static let timeout = 30.0
    /// A transaction of the fill stays under etcd's default limits of 128 operations and 1.5 MiB.
    private static let batchSize = 100
    /// Calls at a time while filling and removing: enough to share syncs.
    private static let callers = 8
    /// What leases last beyond the load, in seconds: longer than any fill.
    private static let leaseReserve = 6.0 * 3_600
    /// Exists while the prefix is this run's. The fill depends on it, so no late write outlives the removal.
    private static let claimKey = "running"

    let plan: KubernetesPlan
    let values: StampedValues
    let etcd: Etcd
    private let configuration: Etcd.Configuration
    private let prefix: [UInt8]
    /// The IDs are consecutive, so a lease can be revoked even if its grant got no response.
    private let firstLease = Int64.random(in: 1..<1 << 62)
    /// The numbers of the leases that may exist.
    private let leases = Mutex(0..<0)

    init(_ plan: KubernetesPlan, prefix: [UInt8], _ connection: Connection) throws {
        var configuration = connection.configuration
        configuration.timeout = connection.answerTimeout
        configuration.eventLoop = LoadThread.shared.loop
        (self.plan, self.prefix, self.configuration) = (plan, prefix, configuration)
        values = StampedValues(for: plan.mix)
        etcd = try Etcd(configuration).namespace(prefix)
    }

    /// A client with connections of its own. Clients with consecutive numbers begin at different members.
    func client(_ number: Int) throws -> Etcd {
        var own = configuration
        let first = number % own.endpoints.count
        own.endpoints = Array(own.endpoints[first...] + own.endpoints[..<first])
        return try Etcd(own).namespace(prefix)
    }

    /// Repeats an idempotent call while members restart or are overloaded.
    func retrying(noting failed: (EtcdError) -> Void = { _ in }, _ call: () async throws -> Void) async throws {
        var since: ContinuousClock.Instant?
        while true {
            do {
                return try await call()
            } catch let error as EtcdError {
                failed(error)
                let began = since ?? .now
                since = began
                guard ![.invalidArgument, .permissionDenied, .notFound].contains(error.code),
                    !(EtcdError.noSpace ~= error), began.duration(to: .now) < .seconds(Self.timeout)
                else { throw error }
                try await LoadThread.shared.pause(0.2)
            }
        }
    }

    private func each(
        _ numbers: Range<Int>, _ what: String, _ call: @escaping @Sendable (Int) async throws -> Void
    ) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            var progress = ProgressLine { "\($0) \(what)" }
            defer { progress.finish() }
            for (started, number) in numbers.enumerated() {
                if started >= Self.callers { try await group.next() }
                group.addTask { try await self.retrying { try await call(number) } }
                progress.update(started, of: numbers.count)
            }
            for try await _ in group {}
        }
    }

    // MARK: Leases

    private func lease(_ number: Int) -> Etcd.LeaseID { .init(rawValue: firstLease + Int64(number)) }

    func grant(_ number: Int) async throws {
        leases.withLock { $0 = $0.lowerBound..<max($0.upperBound, number + 1) }
        do {
            _ = try await etcd.grantLease(.seconds(Int(plan.seconds + Self.leaseReserve)), id: lease(number))
        } catch EtcdError.leaseExists {}
    }

    func revoke(_ number: Int) async throws {
        do { try await etcd.revokeLease(lease(number)) } catch EtcdError.leaseNotFound {}
        leases.withLock { if $0.first == number { $0.removeFirst() } }
    }

    // MARK: Keys

    func put(_ key: [UInt8], _ stamp: StampedValues.Stamp, of resource: KubernetesMix.Resource) -> Etcd.Operation {
        .put(
            key, values.value(stamp, size: resource.valueSize),
            lease: resource.kind == .events ? lease(stamp.object / plan.mix.eventsPerLease) : nil)
    }

    /// Throws at once if this user may not compact. No store has that revision, so nothing changes.
    func checkRightToCompact() async throws {
        do { try await etcd.compact(at: .max) } catch EtcdError.futureRevision {}
    }

    /// Takes the prefix, unless it has keys.
    func claim() async throws -> Bool {
        try await etcd.transaction(if: [.createRevision(ofAll: .all) == 0], then: [.put(Self.claimKey, "")]).succeeded
    }

    func fill() async throws {
        try await each(0..<plan.mix.eventLeases, "leases") { try await self.grant($0) }
        let size = Self.batchSize
        // Events first: nobody reads them, so they are what a cluster's page cache has let go.
        for resource in plan.mix.resources.reversed() {
            try await each(0..<(resource.count + size - 1) / size, "batches of \(resource.kind)") { [self] batch in
                try await create(batch * size..<min(resource.count, (batch + 1) * size), of: resource)
            }
        }
        // The other resources are listed.
        let events = plan.mix[.events]
        try await retrying {
            let count = try await etcd.count(.prefix(events.prefix))
            guard count == events.count else {
                throw Shortfall(.correctness, "the store has \(count) of \(events.count) events")
            }
        }
    }

    /// In halves if `--max-txn-ops` is lower than by default. The last object shows that all exist.
    private func create(_ objects: Range<Int>, of resource: KubernetesMix.Resource) async throws {
        do {
            _ = try await etcd.transaction(
                if: [.exists(Self.claimKey), .missing(resource.key(objects.upperBound - 1))],
                then: objects.map { put(resource.key($0), .init(object: $0), of: resource) })
        } catch EtcdError.tooManyOperations where objects.count > 1 {
            try await create(objects.prefix(objects.count / 2), of: resource)
            try await create(objects.dropFirst(objects.count / 2), of: resource)
        }
    }

    /// Lists a resource as a starting API server does. Returns what its watcher then knows.
    func list(_ resource: KubernetesMix.Resource) async throws -> WatchAudit {
        var progress = ProgressLine { "\($0) \(resource.kind)" }
        defer { progress.finish() }
        var (revisions, count) = ([Int](repeating: 0, count: resource.count), 0)
        let scan = try await etcd.scan(.prefix(resource.prefix))
        for try await pair in scan {
            revisions[try values.check(pair, of: resource).object] = pair.modRevision
            count += 1
            progress.update(count, of: resource.count)
        }
        guard count == resource.count, !revisions.contains(0) else {
            throw Shortfall(.correctness, "a list does not have each of the \(resource.count) \(resource.kind) once")
        }
        return WatchAudit(resource: resource, revisions: revisions, newest: scan.revision)
    }

    /// The largest database among the members that respond at once; nil if none does.
    func fileBytes() async -> Int? {
        var sizes: [Int] = []
        for endpoint in configuration.endpoints {
            let status = try? await within(.seconds(LoadPeriod.delayLimit)) {
                try await self.etcd.maintenance.status(of: endpoint)
            }
            if let status { sizes.append(status.databaseSize) }
        }
        return sizes.max()
    }

    /// Removes everything in small steps, since one deletion of millions of keys would stall the cluster.
    func remove() async throws {
        try await retrying { _ = try await etcd.delete(Self.claimKey) }
        try await each(leases.withLock { $0 }, "leases") { try await self.revoke($0) }
        for kind in KubernetesMix.Kind.watched {
            let resource = plan.mix[kind]
            try await each(0..<resource.namespaces, "namespaces of \(kind)") {
                _ = try await self.etcd.delete(.prefix(resource.namespace($0)))
            }
        }
        // Otherwise the history would go on filling the file.
        try await retrying {
            let revision = try await etcd.list(.key(Self.claimKey)).header.revision
            do { try await etcd.compact(at: revision) } catch EtcdError.compacted {}
        }
    }
}
