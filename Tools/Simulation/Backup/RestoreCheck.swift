import EtcdBackup
import EtcdDisk
import EtcdLease

/// Restores from the backup of a run, and compares the result with the model.
struct RestoreCheck {
    /// Each search reads the whole line.
    private static let timesPerLine: Int64 = 8

    unowned let world: World
    let archive: BackupArchive
    let stranger: StrangerCluster?
    var random: SimulationRandom

    /// The lines that the model can judge.
    private func ownLines() throws -> [LineContents] {
        try BackupCatalog(archive).lines.filter { stranger?.wrote($0.line) != true }
    }

    /// Whether a member was made to apply this entry wrongly, and so may have recorded a wrong result.
    func mayBeMisapplied(_ index: UInt64) -> Bool {
        world.observer.committed.dropFirst(Int(index) - 1).first?.data.firstRange(of: Injuries.rightValue.utf8) != nil
    }

    private func require(_ condition: Bool, _ text: @autoclosure () -> String) throws {
        if !condition { throw SweepViolation(description: text()) }
    }

    private func restore(_ target: RestoreTarget, line: Int) throws -> Replay {
        let disk = MemoryDisk()
        try disk.createDirectory("restore")
        var restoration = try BackupRestoration(archive, target: target, line: line)
        var replay: Replay
        do {
            replay = try restoration.replay(to: "restore/db", on: disk).replay
        } catch BackupError.refused(let text)
            where text.hasPrefix("entry ") && UInt64(text.split(separator: " ")[1]).map(mayBeMisapplied) == true
        {
            // As the refusal advises. The entry itself is right.
            restoration.checksEffects = false
            replay = try restoration.replay(to: "restore/db", on: disk).replay
        }
        try compare(replay)
        world.recorder.note(.backupReplayed, 0, UInt64(line), replay.moment.index)
        return replay
    }

    /// The state must be the model's after the same entry.
    func compare(_ replay: Replay) throws {
        let (applier, index) = (replay.applier, Int(replay.moment.index))
        try require(index <= world.observer.committed.count, "it has entry \(index), which is not committed")
        var model = KeyValueModel()
        for entry in world.observer.committed.prefix(index) { model.apply(entry) }
        let leases = try applier.backend.all(.lease).map { try LeaseRecord(key: $0.key, value: $0.value).id }
        let keys = try applier.store.contents()
        let differences = [
            ("revision", applier.store.currentRevision == model.revision),
            ("compacted revision", applier.store.compactedRevision == model.compactedRevision),
            ("keys", keys == model.contents(at: model.revision)),
            ("leases", Set(leases) == Set(model.leases.keys)),
            ("users", model.permissions.agrees(with: applier.auth.state)),
            ("alarms", applier.raisedAlarms == model.alarms.sorted()),
        ].filter { !$0.1 }.map(\.0)
        try require(differences.isEmpty, "at \(replay.moment) it differs from the model in \(differences)")
    }

    /// How long after its commit an entry may be dated, in microseconds: from the slowest clock to the fastest, and a leader that is
    /// cut off goes on for two election timeouts.
    static func dateTolerance(in world: World) -> ClosedRange<Int64> {
        let offsets = world.machines.map(\.clockOffset)
        return (offsets.min() ?? 0)...(offsets.max() ?? 0) + 3 * SimulationSettings.electionTimeout
    }

    /// Every moment that `backup list` offers can be restored.
    mutating func restoreAnyMoment() throws {
        let lines = try ownLines().filter { $0.span != nil }
        guard !lines.isEmpty, case let contents = random.pick(lines), let (from, to) = contents.span else { return }
        let line = contents.line.number
        if random.one(in: 2) {
            let revision = random.within(from.revision...max(from.revision, to.revision))
            let found = try restore(.revision(revision), line: line).moment
            return try require(found.revision == revision, "revision \(revision) is restored as \(found)")
        }
        guard let times = times(of: contents) else { return }
        try requireStateOrRefusal(at: random.within(times)) { try restore($0, line: line).moment.index }
    }

    /// The same for times all over each line, since wrong dates may cover only a few seconds. It only finds the entry, which is cheap.
    func searchAllTimes() throws {
        for contents in try ownLines() {
            guard let times = times(of: contents) else { continue }
            let step = max(SimulationSettings.electionTimeout, Int64(times.count) / Self.timesPerLine)
            for time in stride(from: times.upperBound, through: times.lowerBound, by: -Int(step)) {
                try requireStateOrRefusal(at: time) {
                    try BackupRestoration(archive, target: $0, line: contents.line.number).rehearse().moment.index
                }
            }
        }
    }

    /// The simulator's times that a line offers. If it begins or ends by a wrong clock, nothing in it shows that.
    private func times(of contents: LineContents) -> ClosedRange<Int64>? {
        guard let from = contents.span?.from else { return nil }
        let (first, last) = (
            (from.time - MemberProcess.epoch) / 1_000, (contents.end.end.time - MemberProcess.epoch) / 1_000
        )
        return first >= 0 && first < last && last < world.simulator.now + 60_000_000 ? first...last - 1 : nil
    }

    /// `find` returns the index of the entry that a target names.
    private func requireStateOrRefusal(at time: Int64, _ find: (RestoreTarget) throws -> UInt64) throws {
        let index: Int
        do {
            index = Int(try find(.time(MemberProcess.epoch + time * 1_000)))
        } catch BackupError.refused(let text)
            where text.contains("does not name one state") || text.contains("ends before")
        {
            return
        }
        world.recorder.note(.backupTimeRestored, 0, UInt64(index))
        let (observer, tolerance) = (world.observer, Self.dateTolerance(in: world))
        try require(
            observer.commitTimes[index] + tolerance.lowerBound <= time,
            "a restore to \(time) has entry \(index), which was committed later")
        let revision = observer.revisions[index] + 1
        guard let next = observer.time(ofRevision: revision) else { return }
        try require(
            next + tolerance.upperBound > time,
            "a restore to \(time) lacks revision \(revision), which was committed at \(next)")
    }

    /// Without `--timeline`, a restore of the newest state must refuse while two histories are at the URL.
    func requireNoChoiceBetweenHistories() throws {
        let catalog = try BackupCatalog(archive)
        guard try (1..<max(1, catalog.lines.count)).contains(ownLines().count) else { return }
        let chosen = try? catalog.line(for: .newest).line.number
        try require(chosen == nil, "a restore chooses line \(chosen ?? 0) of two histories")
    }

    /// Keeps the newest moment of a line, and returns its index.
    func keep(as name: String) throws -> UInt64? {
        guard let line = try ownLines().last(where: { $0.span != nil })?.line.number else { return nil }
        let disk = MemoryDisk()
        try disk.createDirectory("keep")
        var restoration = try BackupRestoration(archive, target: .newest, line: line)
        restoration.checksEffects = false
        return try archive.keep(restoration, as: name, directory: "keep", on: disk, reserve: 0).index
    }

    func requireKept(_ name: String, at index: UInt64) throws {
        let kept = RestoreCheck(world: world, archive: try archive.kept(name), stranger: nil, random: random)
        let found = try kept.restore(.newest, line: kept.archive.lineNumbers().first ?? 0).moment
        try require(found.index == index, "entry \(index) was kept, and \(found) is restored")
    }

    /// Some line must restore `revision` or a later one.
    func requireRestorable(revision: Int64) throws {
        guard revision > 0 else { return }
        let lines = try ownLines()
        guard let best = lines.max(by: { $0.span?.to.revision ?? 0 < $1.span?.to.revision ?? 0 }) else {
            return try require(false, "it is empty")
        }
        let found = try restore(.newest, line: best.line.number).moment
        try require(found.revision >= revision, "it ends at \(found), and members report revision \(revision) as safe")
    }

    func verifyAll() throws {
        for contents in try ownLines() where !contents.bases.isEmpty {
            let disk = MemoryDisk()
            try disk.createDirectory("verify")
            let result = try BackupVerification(contents, in: archive, directory: "verify", on: disk)
            let problems = result.problems.filter {
                guard case .diverged(let index, let reason) = $0 else { return true }
                return reason.contains(" has other ") || !mayBeMisapplied(index)
            }
            try require(problems.isEmpty, "line \(contents.line.number): \(problems)")
            world.recorder.note(.backupVerified, 0, UInt64(result.bases), UInt64(result.comparedWrites))
        }
    }
}
