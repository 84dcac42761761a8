import EtcdConsensus
import EtcdMemberCore
import EtcdMembership

/// What Raft's thread has to do.
struct RaftWork {
    var mailbox: [ConsensusLoop.Event] = []
    var wakesAt: Int64?
    /// What the two loops have told each other, and has not arrived.
    var forMember: [ConsensusReport] = []
    var forRaft: [AppliedReport] = []
}

/// The turns of Raft's loop, and the reports between the two loops. Each sees the other as it was some time ago.
extension MemberProcess {
    /// Among faults, one in so many reports is as late as if its thread had lost the processor.
    private static let lateReportOneIn = 40

    func tellRaft(_ event: ConsensusLoop.Event) {
        if isAlive { raftWork.mailbox.append(event) }
        wakeRaft(at: world.simulator.now + random.delay(around: 20))
    }

    private func wakeRaft(at time: Int64) {
        if let wakesAt = raftWork.wakesAt, wakesAt <= time { return }
        raftWork.wakesAt = time
        world.simulator.at(time) { [self] in raftWoken(for: time) }
    }

    private func raftWoken(for time: Int64) {
        guard isAlive else { return }
        if isPaused { return later(0) { [self] in raftWoken(for: time) } }
        guard raftWork.wakesAt == time else { return }
        raftWork.wakesAt = nil
        raftTurn()
    }

    func raftTurn() {
        guard isAlive, takesTurns else { return }
        raftLoop.wake(at: now)
        for event in exchange(&raftWork.mailbox, with: []) {
            noteTaken(event)
            take(event)
        }
        noteCatchUp()
        var orders = raftLoop.turn(isBrief: random.one(in: 2))
        let report = orders.report.take()
        carryOut(orders)
        guard isAlive else { return }
        let (next, soon) = (raftLoop.deadline, world.simulator.now + random.delay(around: 20))
        wakeRaft(at: next == 0 ? soon : max(world.simulator.now + 1, (next - machine.clockOffset) * 1_000))
        if let report { pass(report) }
    }

    private func carryOut(_ orders: ConsensusLoop.Orders) {
        world.observer.turned(self, orders.appends)
        noteHanded(orders)
        judgeCatchUp(orders)
        world.progress?.checkContexts(of: orders.messages, from: self)
        for message in orders.messages { world.send(message, from: machine) }
        for message in orders.appends {
            if let index = message.snapshot?.metadata.index, index > 0 {
                world.ledger?.replaces(on: machine, byDatabaseAt: opened.snapshots.databasePath(index: index))
            }
            order(.append(message))
        }
        for record in orders.records { order(.record(record)) }
        answer(orders)
        if orders.hasTicked || orders.done.leaderChanged { followLeaderAbsence() }
        for reply in orders.replies where isAlive { reply() }
        for errand in orders.errands where isAlive { start(errand) }
        if isAlive, orders.stopsAsRemoved { machine.retire() }
    }

    // MARK: Reports

    private var reportDelay: Int64 {
        let isLate = world.lasting == nil && !world.isHealed && random.one(in: Self.lateReportOneIn)
        return isLate ? random.delay(around: 3_000) : 0
    }

    /// As in the server, the thread that has run Raft's turn may go on with the state machine's, and must then leave the file alone.
    private func pass(_ report: ConsensusReport) {
        if report.news.isEmpty, raftWork.forMember.isEmpty, mayBeVisited, random.one(in: 2) {
            mailbox = [.loop(.raft(report))]
            return turn(mayUseStore: core.isOnlyMember)
        }
        raftWork.forMember.append(report)
        guard raftWork.forMember.count == 1 else { return }
        after(reportDelay) { [self] in
            for report in exchange(&raftWork.forMember, with: []) { send(.loop(.raft(report))) }
        }
    }

    func pass(_ report: AppliedReport) {
        raftWork.forRaft.append(report)
        guard raftWork.forRaft.count == 1 else { return }
        after(reportDelay) { [self] in
            for report in exchange(&raftWork.forRaft, with: []) { tellRaft(.applied(report)) }
        }
    }

    private func after(_ delay: Int64, _ body: @escaping () -> Void) {
        if delay == 0 { body() } else { later(delay, body) }
    }
}
