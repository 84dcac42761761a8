import EtcdCommandLine

/// Surveys the cluster again and again, for the console's first screen.
actor ClusterMonitor {
    /// Between surveys, as in `top`.
    private static let interval = Duration.seconds(2)
    /// A quarter of an hour.
    private static let keptSeconds = 900.0
    /// Members log each look at their certificate as a failed handshake, so it is rare.
    private static let certificateInterval = Duration.seconds(600)
    /// As for `doctor`.
    private static let hashTimeout = Duration.seconds(60)

    struct Request: Decodable {
        /// The time of the last sample that the page has.
        var since: Double
    }

    private let surveyor: Surveyor
    private let writer: CommandWriter
    private var latest: ClusterFacts?
    private var surveyed = ContinuousClock.now
    private var waiting: [CheckedContinuation<ClusterFacts, Never>] = []
    private var samples: [ClusterSample] = []
    private var certificates: [String: Observed<CertificatePeriod>]?
    private var compared: ClusterFacts?
    private var lastAsked = ContinuousClock.now

    init(_ connection: Connection) throws {
        surveyor = try Surveyor(connection)
        writer = CommandWriter(connection)
    }

    /// Surveys until the task is cancelled.
    func run() async {
        var certificatesDue = ContinuousClock.now
        repeat {
            // A console that was forgotten leaves the cluster alone.
            guard .now - lastAsked < .seconds(Self.keptSeconds) else {
                latest = nil
                continue
            }
            var facts = await surveyor.members()
            let earlier = latest
            (latest, surveyed) = (facts, .now)
            for waiter in waiting { waiter.resume(returning: facts) }
            waiting = []
            samples.append(ClusterSample(facts, after: earlier, latencies: await readLatencies(ClusterView(facts))))
            samples.removeAll { $0.time < facts.now - Self.keptSeconds }
            if ContinuousClock.now >= certificatesDue {
                await surveyor.addCertificates(to: &facts)
                certificates = facts.certificates
                let members = ClusterView(facts).members
                if !members.isEmpty { certificatesDue = .now + Self.certificateInterval }
            }
        } while (try? await Task.sleep(for: Self.interval)) != nil
    }

    /// The time of a linearizable read on each member that has just served one.
    private func readLatencies(_ view: ClusterView) async -> [UInt64: Duration] {
        var latencies: [UInt64: Duration] = [:]
        for member in view.voters where member.isServing {
            guard let url = member.endpoint?.url else { continue }
            let began = ContinuousClock.now
            if await surveyor.calls.read(url).value != nil { latencies[member.id] = .now - began }
        }
        return latencies
    }

    /// Waits for a survey if there is none.
    private func facts() async -> ClusterFacts {
        lastAsked = .now
        if let latest { return latest }
        return await withCheckedContinuation { waiting.append($0) }
    }

    func overview(_ request: Request) async -> ClusterOverview {
        var facts = await facts()
        if let compared, !compared.describesStores(in: facts) { self.compared = nil }
        (facts.certificates, facts.hashes) = (certificates ?? [:], compared?.hashes ?? [])
        (facts.lists, facts.extents) = (compared?.lists ?? [:], compared?.extents ?? [:])
        var skipped: Set<Diagnosis.Check> = []
        if certificates == nil { skipped.insert(.certificates) }
        if compared == nil { skipped.insert(.hashes) }
        var overview = ClusterOverview(Diagnosis(facts, commands: writer, skipping: skipped), age: .now - surveyed)
        overview.samples = samples.filter { $0.time > request.since }
        overview.hashesCompared = compared?.now
        return overview
    }

    /// Members read their whole store for this, so it is done only when asked for.
    func compareHashes() async -> ConsoleCalls.Nothing {
        var facts = await facts()
        await surveyor.addStores(to: &facts, timeout: Self.hashTimeout)
        if !Task.isCancelled { compared = facts }
        return ConsoleCalls.Nothing()
    }
}

extension ClusterFacts {
    /// Whether hashes that were compared then still count: not for other voters, and not after an alarm, which the doctor
    /// would advise to disarm because they were equal. A difference counts until one of those members is known to have left.
    func describesStores(in later: ClusterFacts) -> Bool {
        let sides = StoreComparison(self).sides
        if !sides.isEmpty {
            let view = ClusterView(later)
            return !view.isListed || Set(sides.joined()).isSubset(of: view.members.map(\.id))
        }
        func marks(_ facts: ClusterFacts) -> ([UInt64], Set<ActiveAlarm>) {
            let voters = ClusterView(facts).voters
            return (voters.map(\.id), Set(voters.flatMap { $0.status?.errors ?? [] }.compactMap(ActiveAlarm.init)))
        }
        return marks(self) == marks(later)
    }
}
