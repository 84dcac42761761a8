import EtcdBackend
import EtcdBolt
import EtcdDataDirectory
import EtcdDisk
import EtcdMVCC
import EtcdMessages

/// What holds whatever an operator does, and however many histories that makes:
///
/// - Nothing automatic takes the last copy of an acknowledged write out of its place.
/// - No member that has seen its whole history applies the entries of another to its store.
/// - No member goes on serving what differs from its cluster, or with another lineage than its leader.
/// - No member forgets entries of its history, unless it gets another store.
///
/// Each key is put once and deleted only in a drill, so a store is judged by its contents alone.
final class Ledger {
    /// In those of a file, a tombstone is an empty value.
    private typealias Contents = [String: String]

    private struct Pair: Hashable {
        var one: Int
        var other: Int
    }

    static let value = "as-it-was-put"
    /// How long two members that reach each other may both serve different stores, in microseconds.
    static let maximumDifference: Int64 = 10_000_000

    private unowned let world: World
    var acknowledged: Set<String> = []
    /// False once the operator has parted a `db` from its lineage. Members then mix histories until their next comparison.
    var areLineagesTrue = true
    /// The key before each one, in the first store that had it.
    private var predecessors: [String: String] = [:]
    private var differentSince: [Pair: Int64] = [:]
    private var otherLineageSince: [Pair: Int64] = [:]
    /// What each machine's process had at the last check.
    private var lineages: [Int: (run: UInt64, generation: Int, record: HistoryRecord)] = [:]
    /// The keys over which each machine has refused clients since the operator last changed anything.
    private var disputed: [Int: Set<String>] = [:]

    init(world: World) {
        self.world = world
    }

    func operated() { disputed = [:] }

    /// The operator has taken the lineage from the process on `machine`.
    func forgot(on machine: SimulatedMachine) { (lineages[machine.number], areLineagesTrue) = (nil, false) }

    /// The member on `machine` has decided by itself to replace its store by the one at `path`.
    func replaces(on machine: SimulatedMachine, byDatabaseAt path: String) {
        let new = contents(of: path, on: machine)
        let others = [new] + world.machines.filter { $0 !== machine }.map(contents)
        let lost = contents(on: machine).filter { key, value in
            value == Self.value && acknowledged.contains(key) && !others.contains { $0[key] == value }
        }
        world.recorder.note(.replacementJudged, machine.number)
        disputed[machine.number] = nil
        checkDeletes(on: machine, stayIn: new)
        guard let key = lost.keys.min() else { return }
        world.recorder.violate(
            "m\(machine.number) gives up the last copy of acknowledged writes: \(lost.count), such as \(key), for \(new[key] ?? "nothing")"
        )
    }

    private func checkDeletes(on machine: SimulatedMachine, stayIn new: Contents) {
        let undone = contents(of: DirectoryImage.database, on: machine).filter { key, value in
            value.isEmpty && new[key] == Self.value
        }
        guard let key = undone.keys.min() else { return }
        let others = world.machines.filter { $0 !== machine }.map { contents(of: DirectoryImage.database, on: $0) }
        let isElsewhere = others.contains { $0[key]?.isEmpty == true }
        world.recorder.check(isElsewhere, "m\(machine.number) gives up the last copy of the delete of \(key)")
    }

    /// `process` has just made `count` revisions. A put of another history could as well have been a deletion.
    func applied(_ count: Int, on process: MemberProcess) {
        // A gap can hide that a term had two leaders. The next comparison then shows it, as ``checkServing()`` demands.
        guard areLineagesTrue, !process.core.history.record.lineage.hasGaps else { return }
        let first = process.core.applier.store.currentRevision - Int64(count) + 1
        var before = ""
        try? process.core.applier.backend.view().forEach(fromMain: first - 1) { revision, stored in
            let key = (try? KeyValueView(stored)).map { String(decoding: $0.key, as: UTF8.self) } ?? ""
            defer { before = key }
            guard revision.main >= first else { return true }
            let known = predecessors[key] ?? before
            predecessors[key] = known
            world.recorder.check(
                known == before || !acknowledged.contains(before),
                "m\(process.machine.number) applies an entry of another history: \(key) after \(before), not after \(known)"
            )
            return true
        }
    }

    /// To be called a few times a second.
    func checkServing() {
        let processes = world.machines.compactMap(\.process)
        processes.forEach(checkMemory)
        for process in processes where process.loop.refusesClients && disputed[process.machine.number] == nil {
            disputed[process.machine.number] = contestedKeys(of: process, by: process.core.history.record.opponents)
        }
        if !disputed.isEmpty, world.machines.contains(where: { $0.decision != nil }) { operated() }
        let serving = processes.filter { $0.isReady && !$0.loop.refusesClients && !$0.core.isDamaged }
        for process in serving {
            guard let keys = disputed.removeValue(forKey: process.machine.number), !keys.isEmpty else { continue }
            world.recorder.check(
                !keys.isSubset(of: contestedKeys(of: process)),
                "m\(process.machine.number) serves again, and nothing has decided for it")
        }
        guard world.isHealed else { return }
        checkLineages(of: serving)
        let stores = serving.map { (process: $0, contents: contents(on: $0.machine)) }
        let earlier = exchange(&differentSince, with: [:])
        for (one, own) in stores {
            for (other, theirs) in stores where one.isPeer(of: other) && other.isPeer(of: one) {
                guard one.core.appliedIndex <= other.core.appliedIndex, own.contains(where: { theirs[$0] != $1 }) else {
                    continue
                }
                let numbers = [one.machine.number, other.machine.number].sorted()
                let pair = Pair(one: numbers[0], other: numbers[1])
                let since = earlier[pair] ?? world.simulator.now
                differentSince[pair] = since
                world.recorder.check(
                    world.simulator.now - since <= Self.maximumDifference,
                    "m\(pair.one) and m\(pair.other) go on serving different stores")
            }
        }
    }

    private func checkMemory(of process: MemberProcess) {
        let (number, history) = (process.machine.number, process.core.history)
        let (run, now) = (process.machine.runs, history.record.lineage)
        let chosen = lineages.values.map(\.record.lineage.origin)
        guard let last = lineages.updateValue((run, history.generation, history.record), forKey: number),
            (last.run, last.generation) == (run, history.generation)
        else { return }
        let before = last.record.lineage
        if before.origin == nil, now.isOriginChosen, !chosen.contains(now.origin),
            world.leader?.machine.tellsHistory == false, world.leader !== process
        {
            world.recorder.note(.originChosenByFollower, number)
        }
        if last.record.standing.isOnTrial, !history.record.standing.isOnTrial, !history.record.isConfirmed {
            world.recorder.note(.trialPassed, number)
        }
        if now.lastUnseen < before.lastUnseen { world.recorder.note(.gapFilled, number) }
        world.recorder.check(
            now.lastUnseen <= before.lastUnseen, "m\(number) forgets its history up to entry \(now.lastUnseen)")
    }

    /// Whichever of the two leads next could not repair the other.
    private func checkLineages(of serving: [MemberProcess]) {
        let earlier = exchange(&otherLineageSince, with: [:])
        for follower in serving {
            for leader in serving where leader.opened.memberID == follower.consensus.leader && leader.machine.isAtHome {
                let (own, theirs) = (follower.core.history.record.lineage, leader.core.history.record.lineage)
                // A leader fills its gaps by asking, and cannot ask a follower that runs at another's address.
                guard follower.machine.isAtHome || !theirs.hasGaps else { continue }
                let beginnings = [own, theirs].map { $0.at(min(own.through, theirs.through)).terms.map(\.first) }
                guard follower.isPeer(of: leader), leader.isPeer(of: follower), beginnings[0] != beginnings[1] else {
                    continue
                }
                let pair = Pair(one: follower.machine.number, other: leader.machine.number)
                let since = earlier[pair] ?? world.simulator.now
                otherLineageSince[pair] = since
                world.recorder.check(
                    world.simulator.now - since <= Self.maximumDifference,
                    "m\(pair.one) keeps another lineage than its leader m\(pair.other): \(own), not \(theirs)")
            }
        }
    }

    /// The keys for which a voter has another value than `process`, and no majority the same.
    /// - Parameter opponents: the only voters whose other values count; nil for all.
    private func contestedKeys(of process: MemberProcess, by opponents: Set<UInt64>? = nil) -> Set<String> {
        guard process.machine.isAtHome else { return [] }
        let voters = world.machines.filter { process.core.confState.voters.contains($0.memberID) }
        let stores = voters.map(contents)
        let against = zip(voters, stores).filter { opponents?.contains($0.0.memberID) ?? true }.map(\.1)
        let contested = contents(on: process.machine).filter { key, value in
            against.contains { $0[key] ?? value != value } && 2 * stores.count { $0[key] == value } <= voters.count
        }
        return Set(contested.keys)
    }

    private func contents(on machine: SimulatedMachine) -> Contents {
        (try? machine.process?.core.applier.store.contents()) ?? contents(of: DirectoryImage.database, on: machine)
    }

    private func contents(of path: String, on machine: SimulatedMachine) -> Contents {
        let disk = MemoryDisk()
        var found: Contents = [:]
        var checksums: ChecksumFile?
        // What fails its checksum is no copy.
        if path == DirectoryImage.database, let bytes = machine.contents(of: DirectoryImage.checksums) {
            try? disk.plant(bytes, at: "checksums", modifiedAt: nil)
            checksums = ChecksumFile(disk: disk, path: "checksums", sizes: ChecksumFile.Sizes())
        }
        guard let bytes = machine.contents(of: path), (try? disk.plant(bytes, at: "db", modifiedAt: nil)) != nil,
            let backend = try? Backend(
                disk: disk, path: "db", options: BackendOptions(checksums: checksums, readOnly: true))
        else { return found }
        defer { backend.close() }
        try? backend.view().forEach(fromMain: 0) { _, stored in
            guard let put = try? KeyValueView(stored) else { return true }
            found[String(decoding: put.key, as: UTF8.self)] = String(decoding: put.value, as: UTF8.self)
            return true
        }
        return found
    }
}

extension MemberProcess {
    /// Two members that both run at the addresses of others cannot reach each other.
    fileprivate func isPeer(of other: MemberProcess) -> Bool {
        opened.memberID != other.opened.memberID && (machine.isAtHome || other.machine.isAtHome)
            && other.core.applier.cluster.members[opened.memberID] != nil
    }
}
