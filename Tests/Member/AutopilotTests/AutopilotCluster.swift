import EtcdConfiguration
import EtcdDataDirectory
import EtcdDisk
import EtcdLineage
import EtcdRaftMessages
import Testing

@testable import EtcdAutopilot

/// Autopilots around one store, driven by commands. Each run of a member has a clock that begins somewhere else.
final class AutopilotCluster {
    private final class Machine {
        let disk = MemoryDisk()
        var pilot: MemberAutopilot?
        var clockOffset: Int64 = 0
        /// The store as it was when this member stopped applying.
        var stalled: Store?
        var file: AutopilotFile { AutopilotFile(beside: "/member/snap", on: disk) }

        init() throws { try disk.createDirectory("/member") }
    }

    private struct Store {
        var lineage = Lineage(origin: Lineage.empty)
        var revision: Int64 = 0
        /// In every entry, and another one in each history.
        var mark: UInt8 = 0
    }

    private static let quota = 1_000

    private var machines: [UInt64: Machine] = [:]
    private var store = Store()
    private var leader: UInt64 = 1
    private var term: UInt64 = 2
    private var time: Int64 = 0
    private var runs: Int64 = 0
    private var used = 0
    /// The first compaction that a leader has proposed.
    private(set) var compaction: Int64?

    /// Commands are separated by commas, and times are in seconds. A member's retention is 600 unless `start` names one.
    func play(_ commands: String) throws {
        for command in commands.split(separator: ",") {
            let words = command.split(separator: " ")
            try run(String(words[0]), words.dropFirst().compactMap { UInt64($0) })
        }
    }

    private func run(_ verb: String, _ numbers: [UInt64]) throws {
        let number = numbers.first ?? 0
        switch verb {
        case "start": try start(number, retention: numbers.count > 1 ? Int64(numbers[1]) : 600)
        case "stop":
            let machine = try #require(machines[number])
            let record = machine.pilot.take()?.lastRecord(store.lineage, now: time + machine.clockOffset)
            if let record { try machine.file.write(record) }
        case "kill": machines[number]?.pilot = nil
        case "wipe": machines[number] = try Machine()
        case "remove": machines[number] = nil
        case "stall": machines[number]?.stalled = Store()
        case "resume": machines[number]?.stalled = nil
        case "lead": (leader, term) = (number, term + 1)
        case "write":
            store.revision += Int64(number)
            store.lineage.note(Entry(term: term, index: store.lineage.through + 1, data: [store.mark]))
        case "empty": store = Store(mark: store.mark + 1)
        case "swap": store.revision = Int64(number)
        case "wait": for _ in 0..<number { try passSecond() }
        case "fill": used = Self.quota * 9 / 10
        default: Issue.record("there is no command \(verb)")
        }
    }

    private func start(_ id: UInt64, retention: Int64) throws {
        let machine = try machines[id] ?? Machine()
        machines[id] = machine
        runs += 1
        machine.clockOffset = runs * 86_400_000 * (runs % 2 == 0 ? 1 : -1)
        let settings = AutopilotSettings(isEnabled: true, retention: retention * 1_000, wantsPromotion: false)
        machine.pilot = MemberAutopilot(
            memberID: id, settings, quota: Int64(Self.quota), pace: AutopilotPace(), lastTicket: 0)
        if let record = machine.file.read() { machine.pilot?.restore(record, now: time + machine.clockOffset) }
    }

    private func facts(_ id: UInt64, _ machine: Machine) -> MemberAutopilot.Facts {
        let own = machine.stalled ?? store
        var cluster = Autopilot.Situation(
            now: time + machine.clockOffset, members: machines.keys.sorted().map { .init(id: $0, match: .max) })
        cluster.committedIndex = store.lineage.through
        cluster.appliedIndex = own.lineage.through
        cluster.revision = own.revision
        var facts = MemberAutopilot.Facts(cluster: cluster, lineage: own.lineage)
        facts.term = term
        facts.isLeader = id == leader
        return facts
    }

    private func passSecond() throws {
        time += 1_000
        for (id, machine) in machines.sorted(by: { $0.key < $1.key }) {
            let facts = facts(id, machine)
            machine.pilot?.measure(used: used, written: 0, facts.space, now: facts.now)
            for action in machine.pilot?.look(facts) ?? [] {
                switch action {
                case .save(let record): try machine.file.write(record)
                case .propose(.compact(let revision, _), _): compaction = compaction ?? revision
                case .ask(let poll, let query):
                    let other = try #require(machines[poll.member])
                    let its = self.facts(poll.member, other)
                    let condition = other.pilot?.respond(to: query, its).0
                    machine.pilot?.heard(condition.map { .condition($0) } ?? .failed, to: poll, now: facts.now)
                default: break
                }
            }
        }
    }
}
