import EtcdAPI
import EtcdRaftMessages

/// Demands progress while lasting conditions are in force: responses in time, and one leader as long as its disk works.
final class ProgressObserver {
    enum Demand: String {
        case smallWrite = "a small write"
        case largeWrite = "a large write"
        case read = "a read"
        case strandedRead = "a read where the log hangs"
        case renewal = "a renewal"
        case replacement = "the replacement of a leader"
        case revocation = "the end of an abandoned lease"
    }

    /// A moment, and for how long the cluster had been held up until then.
    struct Mark {
        var time: Int64
        var heldUp: Int64
    }

    private unowned let world: World
    var bounds: ProgressBounds
    /// Those of each member.
    var keepAliveStreams = KeepAliveStreams.usualCount
    private var waitingBytes = Gauge()
    /// Requests without a response.
    private var waiting = 0
    private var readContexts: Set<[UInt8]> = []
    private var holdUps = 0
    private var heldUpSince: Int64 = 0
    private var heldUpBefore: Int64 = 0
    private(set) var leader: MemberProcess
    private var term: UInt64
    private let hasPreVote: Bool
    /// The machine whose disk has stopped, when it did, and when another took over.
    private(set) var stall: (machine: SimulatedMachine, since: Mark, replaced: Mark?)?
    /// When a read began there that has no response yet.
    private var strandedRead: Mark?
    /// The most that each demand has used of its bound, in percent.
    private(set) var usedShares: [String: Int] = [:]

    init(world: World, _ conditions: LastingConditions, leader: MemberProcess) {
        self.world = world
        self.leader = leader
        term = leader.consensus.term
        (bounds, hasPreVote) = (ProgressBounds(conditions), conditions.hasPreVote)
    }

    private var now: Int64 { world.simulator.now }

    // MARK: Time that does not count

    var mark: Mark { Mark(time: now, heldUp: heldUpBefore + (holdUps > 0 ? now - heldUpSince : 0)) }

    /// The time since `start` in which nothing has held the cluster up.
    func time(since start: Mark) -> Int64 { now - start.time - (mark.heldUp - start.heldUp) }

    func beginHoldUp() {
        if holdUps == 0 { heldUpSince = now }
        holdUps += 1
    }

    func endHoldUp() {
        heldUpBefore = mark.heldUp
        if holdUps > 0 { heldUpSince = now }
        holdUps -= 1
    }

    func holdUp(for duration: Int64) {
        beginHoldUp()
        world.simulator.after(duration) { [self] in endHoldUp() }
    }

    /// The largest backlog since `start`.
    func backlog(since start: Mark) -> ProgressBounds.Backlog { waitingBytes.peak(since: start.time) }

    /// Demands that what has taken `time` is within its bound.
    func check(_ demand: Demand, took time: Int64, of bound: Int64, _ whose: @autoclosure () -> String) {
        let share = Int(100 * time / bound)
        usedShares[demand.rawValue] = max(share, usedShares[demand.rawValue] ?? 0)
        world.recorder.check(
            time <= bound,
            "\(demand.rawValue) \(whose()) has taken \(time / 1_000) ms, and may take \(bound / 1_000) ms")
    }

    // MARK: Requests

    /// Whether a member owes responses.
    func serves(_ machine: SimulatedMachine) -> Bool { machine !== stall?.machine }

    var isAtRest: Bool { waiting == 0 }

    /// Makes a request that adds `bytes` to the log, and judges its response. None is owed if the caller `givesUp`.
    func ask(
        _ demand: Demand, bytes: Int = 0, givesUp: Bool = false, on machine: SimulatedMachine,
        _ request: @escaping (MemberProcess, _ reply: @escaping (MemberProcess.Reply) -> Void) -> Void,
        completion: @escaping (MemberProcess.Reply) -> Void
    ) {
        guard let process = machine.process else { return world.recorder.violate("m\(machine.number) has ended") }
        let start = mark
        count(bytes)
        waiting += 1
        world.recorder.note(.invoked, machine.number)
        process.later(0) { [self] in
            request(process) { [self] reply in
                if !givesUp { judge(reply, to: demand, by: process, since: start) }
                // A write that has timed out may still be on its way.
                let lingers = (try? reply.get()) == nil ? process.core.settings.requestTimeout * 1_000 : 0
                world.simulator.after(lingers) { [self] in count(-bytes) }
                waiting -= 1
                completion(reply)
            }
        }
    }

    private func count(_ bytes: Int) { if bytes != 0 { waitingBytes.add(bytes, at: now) } }

    private func judge(_ reply: MemberProcess.Reply, to demand: Demand, by process: MemberProcess, since start: Mark) {
        guard serves(process.machine) else { return }
        let backlog = backlog(since: start)
        let bound =
            switch demand {
            case .read: bounds.read(backlog)
            case .renewal: bounds.renewal(backlog)
            default: bounds.write(backlog)
            }
        let place = { "on m\(process.machine.number) (\(process.consensus.isLeader ? "leader" : "follower"))" }
        let metFailover = stall != nil && start.time <= stall?.replaced?.time ?? .max
        guard case .failure(let error) = reply else {
            world.recorder.note(.completed, process.machine.number)
            // What was with the last leader begins anew.
            let time =
                metFailover ? time(since: stall?.replaced ?? mark) - bounds.failover(backlog) : time(since: start)
            return check(demand, took: time, of: bound, place())
        }
        world.recorder.note(.failed, process.machine.number, 0, 0, 0, "\(error)")
        // Or it is lost with that leader, which a read never is.
        if metFailover, demand != .read || Self.timeouts.contains(error) { return }
        let allowed = bound + mark.heldUp - start.heldUp
        world.recorder.check(
            Self.timeouts.contains(error) && allowed >= process.core.settings.requestTimeout * 1_000,
            "\(demand.rawValue) \(place()) has failed after \(now - start.time) µs, and may take \(allowed) µs: \(error)"
        )
    }

    private static let timeouts: [EtcdError] = [.timeout, .timeoutWaitAppliedIndex]

    // MARK: The leader

    /// A leader of etcd may serve a stale read if it gets the same context twice.
    func checkContexts(of messages: [Message], from process: MemberProcess) {
        for message in messages where message.type == .readIndex && message.from == process.core.settings.memberID {
            let isNew = readContexts.insert(message.entries.first?.data ?? []).inserted
            world.recorder.check(isNew, "m\(process.machine.number) repeats the context of a ReadIndex request")
        }
    }

    var isReplacing: Bool { stall != nil && stall?.replaced == nil }

    func leaderStalls() {
        stall = (leader.machine, mark, nil)
        beginHoldUp()
    }

    /// A read must fail in time on a member whose log hangs, so that its client turns to another.
    private func strandRead() {
        guard let process = stall?.machine.process else { return }
        strandedRead = mark
        waiting += 1
        process.later(0) { [self] in
            process.confirmRead(retrying: .catchUp, until: .max) { [self] _ in
                (strandedRead, waiting) = (nil, waiting - 1)
            }
        }
    }

    /// To be called often.
    func checkLeader() {
        if let start = strandedRead, let process = stall?.machine.process {
            // Each may follow a timeout that was running: first to be confirmed, then to be applied.
            let bound =
                4 * process.core.settings.requestTimeout * 1_000 + process.core.settings.electionMilliseconds * 1_000
            check(.strandedRead, took: time(since: start), of: bound, "on m\(process.machine.number)")
        }
        if leader.machine !== stall?.machine {
            world.recorder.check(
                leader.consensus.isLeader && leader.consensus.term == term,
                "m\(leader.machine.number) has lost the leadership of term \(term) without a cause")
        }
        guard let stall, stall.replaced == nil else { return }
        check(
            .replacement, took: now - stall.since.time, of: bounds.replacement(backlog(since: stall.since)),
            "with a stalled disk")
        let others = world.members.filter(serves).compactMap(\.process)
        guard let next = others.first(where: \.consensus.isLeader) else { return }
        // Without pre-vote, a member that campaigned meanwhile deposes it.
        if hasPreVote { (leader, term) = (next, next.consensus.term) }
        guard others.allSatisfy({ $0.consensus.term == next.consensus.term && $0.consensus.hasAppliedInTerm }) else {
            return
        }
        (leader, term) = (next, next.consensus.term)
        endHoldUp()
        self.stall?.replaced = mark
        if stall.machine.diskSpeed.isStopped { strandRead() }
    }
}

/// A quantity that goes up and down, and how high it has been.
private struct Gauge {
    private var value = 0
    /// The values that no later one has reached, and until when each lasted.
    private var peaks: [(value: Int, until: Int64)] = []

    mutating func add(_ change: Int, at time: Int64) {
        while let last = peaks.last, last.value <= value { peaks.removeLast() }
        peaks.append((value, time))
        value += change
    }

    func peak(since time: Int64) -> Int {
        var (low, high) = (0, peaks.count)
        while low < high {
            let middle = (low + high) / 2
            if peaks[middle].until < time { low = middle + 1 } else { high = middle }
        }
        return low < peaks.count ? max(value, peaks[low].value) : value
    }
}
