import EtcdApplier
import EtcdBackend
import EtcdMVCC
import EtcdMemberCore

/// An orderly stop, step by step as the server makes it. Time passes between the steps, so any other fault can fall into it.
extension MemberProcess {
    enum StopStage {
        case running
        case handingOver
        /// The turns have ended, and the commit that is under way is awaited.
        case committing
        /// The log and the backend do what they were ordered to.
        case draining
    }

    /// How often it is looked whether the log and the backend are done, in microseconds.
    private static let drainPoll: Int64 = 500

    /// What a signal does.
    func terminate() {
        guard stopStage == .running else { return }
        stopStage = .handingOver
        ask({ .prepareToStop($0) }) { [self] in
            // Clients get some time to finish their calls.
            later(random.pick([0, 300, 20_000, 300_000])) { [self] in
                ask({ .prepareToStop($0) }) { [self] in later(0, endTurns) }
            }
        }
    }

    private func endTurns() {
        guard stopStage == .handingOver else { return }
        stopStage = .committing
        machine.withdraw()
        if let message = raftLoop.lastAppend() { order(.append(message)) }
        send(.perform { _ in })
    }

    /// What stands for a turn once the turns have ended.
    func awaitCommit(_ events: [Event]) {
        guard stopStage == .committing else { return }
        for case .loop(.committed(let job, _)) in events { loop.take(.committed(job, nil)) }
        guard !loop.isCommitting else { return }
        stopStage = .draining
        endCalls()
        drain()
    }

    private func drain() {
        backendWork.isStepDue = false
        guard !logWork.isBusy, logWork.orders.isEmpty, !backendWork.isBusy, backendWork.orders.isEmpty else {
            return later(Self.drainPoll) { [self] in drain() }
        }
        try? opened.log.close()
        backendWork.work.cancelDefragmentation()
        let store = core.applier.store
        do throws(ClosingFailure) {
            try loop.leaveForNextStart()
            world.recorder.check(
                store.backend.database.storesChecksums || machine.disk.faults.spaceLimit != nil || machine.powerIsLost
                    || machine.isInjured, "m\(machine.number) stops without its checksums")
            errAtStop()
            world.recorder.note(.stoppedInOrder, machine.number, UInt64(store.queuedDrops))
            if store.compactionPending { world.recorder.note(.stoppedInCompaction, machine.number) }
            checkStore(when: "stop")
        } catch {
            world.recorder.check(
                machine.diskIsFaulty || machine.powerIsLost || machine.isInjured,
                "m\(machine.number) cannot stop in good order: \(error)")
        }
        store.backend.close()
        machine.exit()
    }

    /// The check of a whole store. It is none of the member's work, so no fault of the disk is spent on it.
    func checkStore(when: String) {
        if machine.isInjured { return }
        let findings = machine.withoutFaults { core.applier.findings(appliedIndex: core.appliedIndex) }
        world.recorder.note(.storeChecked, machine.number)
        world.recorder.check(findings.isEmpty, "m\(machine.number)'s store is not whole at its \(when): \(findings)")
    }
}
