import EtcdBackup
import EtcdDataDirectory
import EtcdDisk
import EtcdLineage
import EtcdObjectStore

/// A standby whose store is emptied, goes back and falls silent, while clusters are copied, restarted and begun anew at its URL.
/// As in ``HistoriesCheck``, one state leads to another only if that has all its keys.
package final class StandbySimulation {
    private typealias Line = (number: Int, keys: Set<String>)

    private let seed: UInt64
    private let recorder = Recorder(trace: nil)
    private let simulator: Simulator
    private let store: SimulatedStore
    private let archive: BackupArchive
    private let disk = MemoryDisk()
    private var random: SimulationRandom
    private var clusters: [StrangerCluster] = []
    private var starts: UInt64 = 0
    private var oldCopy: [String: [UInt8]] = [:]
    private var follower: Standby?
    /// The follower's `--timeline`, and whether it has once reached that history.
    private var (flag, hasChosen) = (Int?.none, true)
    private var keys: Set<String> = []
    /// The lines at the last survey, and the states of those that were there when the standby began its history.
    private var (seen, earlier) = ([Line](), Set<Set<String>>())
    private var listed: [Int] = []
    /// Whether there was only one history, and the store has lost nothing.
    private var isPlain = true
    private var steps: [String] = []
    private var outcomes: [String: Int] = [:]

    package init(seed: UInt64) {
        self.seed = seed
        simulator = Simulator(seed: seed, recorder: recorder)
        random = simulator.makeRandom()
        store = SimulatedStore(simulator: simulator)
        archive = BackupArchive(store: store, codec: PlainCodec())
    }

    /// A violation lists the steps that led to it.
    package func run() -> SimulationReport {
        do {
            try play()
            if seed.isMultiple(of: 4) { try CloneSimulation(simulator).play() }
        } catch { recorder.violate("\(error)") }
        var report = SimulationReport(seed: seed, recorder: recorder)
        (report.operations, report.happenings) = (steps.count, outcomes)
        return report
    }

    private func play() throws {
        try disk.createDirectory("standby")
        try disk.synchronizeDirectory(".")
        clusters = [try start(from: nil)]
        try follow()
        for _ in 0..<10 {
            try change()
            if random.one(in: 2) { try follow() }
            if random.one(in: 2) { try takeOver() }
        }
    }

    private func start(from cluster: StrangerCluster?, losing lost: Int = 0, gap: Bool = false) throws
        -> StrangerCluster
    {
        starts += 1
        let started = try StrangerCluster(
            archive, clusterID: 1, pace: BackupPace(), retention: 0, start: starts,
            past: cluster?.log.dropLast(lost) ?? [])
        let isLong = gap && random.one(in: 12)
        if isLong { isPlain = false }
        if gap { started.skip(terms: isLong ? Lineage.maximumTerms : 1) }
        try started.run(writes: 1 + random.below(3), timeOfDay: MemberProcess.epoch)
        return started
    }

    private func change() throws {
        let place = random.below(clusters.count)
        switch random.below(9) {
        case 0:
            steps.append("cluster \(place) writes")
            try clusters[place].run(writes: 1, timeOfDay: MemberProcess.epoch)
        case 1, 2:
            steps.append("cluster \(place) has a gap")
            clusters[place] = try start(from: clusters[place], gap: true)
        case 3, 4:
            steps.append("cluster \(place) restarts at an empty store")
            // Nothing then records the parent of its next line.
            (store.objects, isPlain) = ([:], false)
            clusters[place] = try start(from: clusters[place])
        case 5, 6:
            let lost = random.pick([0, 1, 3, .max])
            steps.append("cluster \(place) is copied without \(lost) entries")
            clusters.append(try start(from: clusters[place], losing: lost, gap: random.one(in: 2)))
            isPlain = false
        case 7:
            steps.append("the store goes back")
            (store.objects, isPlain) = (oldCopy, false)
            // They write nothing yet, and remember nothing of the store.
            clusters = try clusters.map {
                starts += 1
                return try StrangerCluster(
                    archive, clusterID: 1, pace: BackupPace(), retention: 0, start: starts, past: $0.log)
            }
        default:
            let number = 1 + random.below(3)
            steps.append("line \(number) is deleted")
            _ = try archive.remove(number)
            isPlain = false
        }
        if random.one(in: 3) { oldCopy = store.objects }
    }

    private func survey(_ standby: Standby) throws -> (any Error)? {
        if !store.isAway {
            listed = try BackupCatalog(archive).lines.map(\.line.number)
            let ends = try HistoriesCheck(archive: archive).ends()
            seen = ends.sorted { $0.key < $1.key }.map { ($0, $1) }
        }
        do {
            try standby.catchUp(surveys: true)
            return nil
        } catch let error where error is BackupError || error is ObjectStoreError {
            return error
        }
    }

    private func open(_ flag: Int?) throws -> Standby {
        follower = nil
        disk.crash(random: &random)
        return try Standby(archive, line: flag, directory: "standby", on: disk)
    }

    private func follow() throws {
        if !keys.isEmpty, random.one(in: 4) {
            flag = random.pick([nil, 1, 2, 3])
            (hasChosen, follower) = (flag == nil, nil)
        }
        let standby = try follower ?? open(flag)
        follower = standby
        try? standby.catchUp(surveys: false)
        let failure = try survey(standby)
        steps.append("follow \(flag ?? 0): line \(standby.lineNumber), \(failure.map { "\($0)" } ?? "fine")")
        let before = exchange(&keys, with: try standby.replay.map(HistoriesCheck.keys) ?? [])
        try require(!hasChosen || before.isSubset(of: keys), "the standby has given up keys")
        if !hasChosen { earlier.formUnion(seen.map(\.keys)) }
        hasChosen = hasChosen || failure == nil
    }

    private func takeOver() throws {
        let wanted = random.pick([nil, nil, flag, 1, 2, 3])
        let standby = try open(wanted)
        standby.takeover = .newest
        store.isAway = random.one(in: 3)
        defer { store.isAway = false }
        let failure = try survey(standby)
        steps.append("take over \(wanted ?? 0): line \(standby.lineNumber), \(failure.map { "\($0)" } ?? "fine")")
        let state = try standby.replay.map(HistoriesCheck.keys) ?? []
        let isApproved = (try? standby.approveTakeover(after: failure, isFollowedStore: true) { _ in }) != nil
        try standby.discardTrial()
        outcomes[isApproved ? "takeoverApproved" : "takeoverRefused", default: 0] += 1
        recorder.note(.standbyCompared, 0, UInt64(state.count))
        guard isApproved else {
            let isDue = isPlain && wanted == nil && (!store.isAway || seen.last?.keys == state && hasChosen)
            return try require(!isDue, "a takeover is refused without cause")
        }
        // A line without a base has no keys that would tell its history.
        let named = seen.first { $0.number == wanted }?.keys ?? (listed.contains(wanted ?? 0) ? [] : keys)
        try require(named.isSubset(of: state), "a takeover has another history than was asked for")
        try require(!seen.contains { state.isStrictSubset(of: $0.keys) }, "a takeover drops later changes")
        let hasRival = seen.contains { !$0.keys.isSubset(of: state) && !earlier.contains(where: $0.keys.isSubset) }
        try require(wanted != nil || !hasRival, "a takeover chooses between two histories")
    }

    private func require(_ condition: Bool, _ text: String) throws {
        guard !condition else { return }
        let lines = seen.map { "line \($0.number) has \($0.keys.sorted())" }
        throw SweepViolation(description: ([text] + steps + lines).joined(separator: "\n"))
    }
}
