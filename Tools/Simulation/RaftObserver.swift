import EtcdAPI
import EtcdApplier
import EtcdConsensus
import EtcdMemberCore
import EtcdRaftMessages
import EtcdWireFormat

/// Watches all members from outside and demands what must always hold (Raft paper, figure 3), and that what the members
/// answer is what the model says.
final class RaftObserver {
    /// What is known of the log on a machine.
    private final class MachineLog {
        /// The index before the first entry of ``entries``.
        var before: UInt64 = 0
        var entries: [Entry] = []
        /// The entries that were acknowledged to be on the disk, in their order.
        var durable: [Place] = []
        /// Orders that the disk has not acknowledged.
        var pending: [[Entry]] = []
        var durableTerm: UInt64 = 0
        var durableVote: UInt64 = 0
        var committed: UInt64 = 0
        var term: UInt64 = 0
        var revision: Int64 = 0
        var wasLeader = false

        var lastIndex: UInt64 { before + UInt64(entries.count) }

        func entry(_ index: UInt64) -> Entry? {
            guard index > before, index <= lastIndex else { return nil }
            return entries[Int(index - before - 1)]
        }

        func append(_ new: [Entry]) {
            guard let first = new.first, first.index > before else { return }
            if first.index <= lastIndex { entries.removeSubrange(Int(first.index - before - 1)...) }
            entries += new
        }

        func restart(at index: UInt64) { (before, entries, durable, pending) = (index, [], [], []) }
    }

    private struct Place: Hashable {
        var index: UInt64
        var term: UInt64
    }

    private let recorder: Recorder
    private var logs: [Int: MachineLog] = [:]
    /// The committed entries by index from 1 on.
    private(set) var committed: [Entry] = []
    /// The term of whoever first knew each of them to be committed, in the same order.
    private var committedIn: [UInt64] = []
    /// The model's revision after each committed entry, by index from 0 on.
    private(set) var revisions: [Int64] = [1]
    private(set) var model = KeyValueModel()
    /// When each entry was committed, by its index.
    private(set) var commitTimes: [Int64] = [0]
    /// Users and roles from an index on.
    private var permissions: [(index: UInt64, state: PermissionModel)] = [(0, PermissionModel())]
    /// The cluster's members from an index on.
    private var memberships: [(index: UInt64, state: MembershipModel)] = [(0, MembershipModel())]
    private var leaders: [UInt64: Int] = [:]
    /// The content of every entry that was ever in a log, and the term of the one before it.
    private var places: [Place: (entry: Entry, termBefore: UInt64?)] = [:]
    /// When a lease was revoked by the cluster.
    var revoked: (Int64) -> Void = { _ in }
    /// When a request was committed.
    var requested: (UInt64) -> Void = { _ in }

    init(recorder: Recorder) {
        self.recorder = recorder
    }

    /// The machine that led last, and its term.
    private(set) var lastLeader: (machine: Int, term: UInt64)?

    // MARK: The life of a process

    func started(_ process: MemberProcess) {
        let machine = process.machine.number
        let core = process.core
        let old = logs[machine] ?? MachineLog()
        let log = MachineLog()
        log.before = process.consensus.log.firstIndex - 1
        log.entries =
            (try? process.consensus.log.entries(
                process.consensus.log.firstIndex..<process.consensus.log.lastIndex + 1, maximumSize: .max)) ?? []
        checkDurability(machine, old, log)
        let state = process.consensus.log.currentHardState
        recorder.check(
            state.term >= old.durableTerm, "m\(machine) forgot term \(old.durableTerm), it is in \(state.term)")
        if state.term == old.durableTerm && old.durableVote != 0 {
            recorder.check(state.vote == old.durableVote, "m\(machine) forgot its vote in term \(state.term)")
        }
        let consistent = core.applier.backend.consistentIndex
        recorder.check(
            consistent <= log.lastIndex,
            "m\(machine): the database holds entry \(consistent), the log ends at \(log.lastIndex)")
        recorder.check(
            consistent <= committed.count, "m\(machine): the database holds entry \(consistent), which is not committed"
        )
        recorder.check(
            consistent <= state.commit,
            "m\(machine) has applied entry \(consistent), and does not know that it is committed")
        log.revision = core.applier.store.currentRevision
        log.term = state.term
        log.durableTerm = state.term
        log.durableVote = state.vote
        log.durable = log.entries.map { Place(index: $0.index, term: $0.term) }
        logs[machine] = log
        checkRevision(process)
    }

    /// What a disk acknowledged is there after a restart, unless something later replaced it.
    private func checkDurability(_ machine: Int, _ old: MachineLog, _ new: MachineLog) {
        let replaced = old.pending.compactMap { $0.first?.index }.min() ?? .max
        for place in old.durable where place.index > new.before && place.index < replaced {
            recorder.check(
                new.entry(place.index)?.term == place.term,
                "m\(machine) lost entry \(place.index) of term \(place.term) that was on its disk")
        }
    }

    /// The oldest revision and the newest state that a cluster may have which is forced from `machine`. What the only voter has
    /// logged is committed by that alone: it loses nothing, and may have entries that nobody has applied yet.
    func bounds(ofForcing machine: SimulatedMachine) -> (floor: Int64, newest: KeyValueModel) {
        func isOnlyVoter(_ state: MembershipModel) -> Bool {
            state.members.allSatisfy { $0.key == machine.memberID || $0.value.isLearner }
        }
        let log = logs[machine.number]
        var newest = model
        if isOnlyVoter(memberships[memberships.count - 1].state) {
            for entry in log?.entries ?? [] where entry.index > committed.count { newest.apply(entry) }
        }
        return (memberships.allSatisfy { isOnlyVoter($0.state) } ? model.revision : log?.revision ?? 1, newest)
    }

    /// A repair is about to install a store. Another entry at its index shows that those behind it can never be committed.
    func repairs(_ machine: SimulatedMachine, from place: SnapshotMetadata) {
        guard let log = logs[machine.number] else { return }
        if log.durable.contains(where: { $0.index == place.index && $0.term != place.term }) { log.durable = [] }
    }

    func ended(_ machine: SimulatedMachine) {
        logs[machine.number]?.wasLeader = false
    }

    /// The disk of a machine says that the order is durable.
    func appended(_ message: Message, on machine: Int) {
        guard let log = logs[machine] else { return }
        if let first = message.entries.first {
            while let last = log.durable.last, last.index >= first.index { log.durable.removeLast() }
            for entry in message.entries { log.durable.append(Place(index: entry.index, term: entry.term)) }
            if !log.pending.isEmpty { log.pending.removeFirst() }
        }
        if message.term != 0 {
            log.durableTerm = message.term
            log.durableVote = message.vote
        }
    }

    // MARK: Each turn

    /// A turn of Raft's loop has led to these orders for the log.
    func turned(_ process: MemberProcess, _ appends: [Message]) {
        let machine = process.machine.number
        let core = process.consensus
        guard let log = logs[machine] else { return }
        recorder.check(core.term >= log.term, "m\(machine) went back from term \(log.term) to \(core.term)")
        log.term = core.term
        for message in appends {
            if let snapshot = message.snapshot, snapshot.metadata.index > log.before {
                log.restart(at: snapshot.metadata.index)
            }
            guard !message.entries.isEmpty else { continue }
            log.append(message.entries)
            log.pending.append(message.entries)
            for entry in message.entries { note(entry, in: log, machine) }
        }
        commit(log, core, machine)
        if core.isLeader && !log.wasLeader { noteLeader(core, log, machine) }
        if !core.isLeader && log.wasLeader { recorder.note(.lostLeader, machine, core.term) }
        log.wasLeader = core.isLeader
    }

    /// The state machine's loop has had a turn.
    func applied(_ process: MemberProcess) {
        let (machine, core) = (process.machine.number, process.core)
        guard logs[machine] != nil else { return }
        recorder.check(
            core.appliedIndex <= committed.count,
            "m\(machine) applied entry \(core.appliedIndex) before it is committed")
        checkRevision(process)
    }

    /// Log matching: an index and a term belong to one entry, and to one entry before it.
    private func note(_ entry: Entry, in log: MachineLog, _ machine: Int) {
        let before = log.entry(entry.index - 1)?.term
        let place = Place(index: entry.index, term: entry.term)
        guard let known = places[place] else {
            places[place] = (entry, before)
            return
        }
        recorder.check(
            known.entry == entry, "m\(machine) has another entry \(entry.index) of term \(entry.term) than others")
        if let before, let knownBefore = known.termBefore {
            recorder.check(
                before == knownBefore,
                "entry \(entry.index) of term \(entry.term) follows terms \(before) on m\(machine) and \(knownBefore) elsewhere"
            )
        }
        if known.termBefore == nil { places[place]?.termBefore = before }
    }

    /// Election safety, and leader completeness: whoever leads has all that was committed in earlier terms. A candidate whose votes
    /// come late may lead an old term without what was committed in a later one.
    private func noteLeader(_ core: Consensus, _ log: MachineLog, _ machine: Int) {
        recorder.note(.becameLeader, machine, core.term, log.lastIndex, core.committedIndex)
        if let other = leaders.updateValue(machine, forKey: core.term), other != machine {
            recorder.violate("term \(core.term) has two leaders, m\(other) and m\(machine)")
        }
        if core.term > lastLeader?.term ?? 0 { lastLeader = (machine, core.term) }
        for (entry, term) in zip(committed, committedIn) where term < core.term && entry.index > log.before {
            recorder.check(
                log.entry(entry.index)?.term == entry.term,
                "m\(machine) leads term \(core.term) without the committed entry \(entry.index) of term \(entry.term)")
        }
    }

    /// State machine safety: at every index all members commit the same entry.
    private func commit(_ log: MachineLog, _ core: Consensus, _ machine: Int) {
        let end = core.committedIndex
        guard end > log.committed else { return }
        for index in (log.committed + 1)...end {
            if index <= log.before { continue }
            guard let entry = log.entry(index) else {
                return recorder.violate("m\(machine) committed entry \(index), which it does not have")
            }
            if index <= committed.count {
                recorder.check(
                    committed[Int(index) - 1] == entry, "m\(machine) committed another entry \(index) than others")
            } else if index == committed.count + 1 {
                committedIn.append(core.term)
                append(entry, machine)
            } else {
                recorder.violate("m\(machine) committed entry \(index) before anyone had entry \(committed.count + 1)")
            }
        }
        log.committed = end
    }

    private func append(_ entry: Entry, _ machine: Int) {
        committed.append(entry)
        let alarms = model.alarms.count
        model.apply(entry)
        if model.alarms.count > alarms { recorder.note(.alarmRaised, machine) }
        if model.alarms.count < alarms { recorder.note(.alarmDisarmed, machine) }
        revisions.append(model.revision)
        commitTimes.append(recorder.time)
        if model.permissions != permissions[permissions.count - 1].state {
            permissions.append((entry.index, model.permissions))
        }
        if entry.type == .configurationChange, let change = try? ConfigurationChange(decoding: entry.data) {
            var state = memberships[memberships.count - 1].state
            state.apply(change)
            memberships.append((entry.index, state))
        }
        recorder.note(.committed, machine, entry.index, entry.term, UInt64(bitPattern: model.revision))
        if let complaint = model.complaint { recorder.violate(complaint) }
        if let lease = model.justRevoked { revoked(lease) }
        if let request = model.lastRequest { requested(request) }
    }

    private func checkRevision(_ process: MemberProcess) {
        let core = process.core
        let index = Int(max(core.appliedIndex, core.applier.backend.consistentIndex))
        // Damage may stop a member halfway through an entry, which nobody must see.
        let store = core.applier.store
        let isHalfway = core.applier.obstacle != nil && core.isDamaged
        let revision = isHalfway ? store.publisher.latest().currentRevision : store.currentRevision
        guard index < revisions.count, !isHalfway || revision > revisions[index] else { return }
        recorder.check(
            revision == revisions[index],
            "m\(process.machine.number) is at revision \(revision) after entry \(index), the model at \(revisions[index])"
        )
    }

    /// Users and roles as a member must know them.
    func permissions(on process: MemberProcess) -> PermissionModel {
        let index = max(process.core.appliedIndex, process.core.applier.backend.consistentIndex)
        return (permissions.last { $0.index <= index } ?? permissions[0]).state
    }

    /// Users and roles at entry `index`, and after each later change.
    func permissions(fromIndex index: UInt64) -> [PermissionModel] {
        permissions[(permissions.lastIndex { $0.index <= index } ?? 0)...].map(\.state)
    }

    /// Users and roles when `revision` was written, and after each later change that `process` has applied.
    func permissions(fromRevision revision: Int64, on process: MemberProcess) -> [PermissionModel] {
        let first = permissions.lastIndex { revisions[Int($0.index)] < revision } ?? 0
        let applied = max(process.core.appliedIndex, process.core.applier.backend.consistentIndex)
        return permissions[first...].filter { $0.index <= applied }.map(\.state)
    }

    /// When `revision` was committed, in microseconds; nil for one that was not.
    func time(ofRevision revision: Int64) -> Int64? {
        revisions.firstIndex { $0 >= revision }.map { commitTimes[$0] }
    }

    func isRemoved(_ id: UInt64) -> Bool { memberships[memberships.count - 1].state.removed.contains(id) }

    /// A member's list of members is that of the log, in Raft as well as in its database.
    func checkMembers(of process: MemberProcess) {
        let index = process.core.appliedIndex
        guard let state = memberships.last(where: { $0.index <= index })?.state else { return }
        recorder.check(
            state.agrees(with: process.core),
            "m\(process.machine.number) has other members after entry \(index) than the log: \(process.core.applier.cluster), \(process.core.confState), \(process.core.applier.storedMembers), not \(state)"
        )
    }

    // MARK: Answers

    /// A member answers a request: what the model says, or it does not count.
    func outcome(_ outcome: Applier.Outcome, of process: MemberProcess) {
        let machine = process.machine.number
        recorder.note(.answered, machine, outcome.requestID)
        switch outcome.reply {
        case .chunked(let answer):
            self.outcome(Applier.Outcome(requestID: outcome.requestID, reply: .message(answer.head)), of: process)
        case .failure(let error):
            guard case .success? = model.expected[outcome.requestID] else { return }
            // Time may run out for an answer that comes too late.
            recorder.check(
                error.code == .deadlineExceeded || error.code == .unavailable,
                "m\(machine) answered request \(outcome.requestID) with \(error), the model with success")
        case .message(let message), .whenCompacted(_, let message):
            guard !message.isEmpty, let expected = model.expected[outcome.requestID] else { return }
            guard let answer = Answer(message) else {
                return recorder.violate("m\(machine) sent a response that does not decode")
            }
            guard case .success(let revision, let number) = expected else {
                return recorder.violate("m\(machine) answered request \(outcome.requestID), the model refuses it")
            }
            recorder.check(
                answer.revision == revision,
                "m\(machine) answered request \(outcome.requestID) at revision \(answer.revision), not \(revision)")
            if let number {
                recorder.check(
                    answer.number == number,
                    "m\(machine) answered request \(outcome.requestID) with \(answer.number), not \(number)")
            }
        case .storeV2:
            recorder.check(
                model.expected[outcome.requestID] == nil,
                "m\(machine) answered request \(outcome.requestID) as one for a version-2 key")
        }
    }
}

/// The header's revision of a response, and its second field where that is a number.
struct Answer {
    var revision: Int64 = 0
    var number: UInt64 = 0

    init?(_ message: [UInt8]) {
        do {
            try message.withUnsafeBytes { bytes in
                var reader = WireReader(bytes)
                while let tag = try reader.next() {
                    switch (tag.field, tag.type) {
                    case (1, .bytes): revision = try ResponseHeader(decoding: try reader.bytes(tag)).revision
                    case (2, .varint): number = try reader.varint(tag)
                    default: try reader.skip(tag)
                    }
                }
            }
        } catch {
            return nil
        }
    }
}
