import EtcdAPI
import EtcdApplier
import EtcdWireFormat

/// A client whose values fill the database.
final class FillingClient: SimulatedClient {
    private var count = 0

    override func begin() {
        afterPause(around: 60_000) { [self] in
            count += 1
            let value = "\(number)-\(count)" + Self.filler(random.below(4_000))
            let request = Requests.put("z\(random.below(8))", value)
            call { process, reply in
                process.propose(.put, request, reply: reply)
            } completion: { [self] outcome in
                if case .failure(.noSpace) = outcome { world.recorder.note(.refusedForSpace, -number) }
            }
            if random.one(in: 20) { move() }
            begin()
        }
    }
}

/// The person who makes room when the alarm is raised, as etcd's manual says: deletes, compacts, defragments every member,
/// and disarms the alarm. Goes on until there is no alarm, also when the other clients have stopped.
final class SpaceOperator: SimulatedClient {
    override func begin() {
        afterPause(around: 300_000) { [self] in
            if world.observer.model.alarms.isEmpty { begin() } else { delete() }
        }
    }

    override func stop() {}

    private func delete() {
        ask(.deleteRange, Requests.delete("z", end: "{")) { [self] in compact() }
    }

    private func compact() {
        let revision = world.observer.model.revision
        guard revision > world.observer.model.compactedRevision else { return defragment(world.members) }
        ask(.compaction, Requests.compaction(revision, physical: true)) { [self] in defragment(world.members) }
    }

    private func defragment(_ machines: [SimulatedMachine]) {
        guard let machine = machines.first else { return disarm() }
        stay(with: machine)
        call { process, reply in
            process.send(
                .perform { process in
                    process.defragment(ended: { error in reply(error.map { .failure($0) } ?? .success([])) })
                })
        } completion: { [self] _ in
            // One that is down is defragmented when it raises the alarm again.
            defragment(Array(machines.dropFirst()))
        }
    }

    private func disarm() {
        guard let alarm = world.observer.model.alarms.min(by: { $0.memberID < $1.memberID }) else { return begin() }
        ask(.alarm, Requests.disarm(alarm)) { [self] in disarm() }
    }

    /// Goes on when this is done; after a failure everything begins anew.
    private func ask(_ kind: RaftRequestView.Kind, _ request: [UInt8], then: @escaping () -> Void) {
        call { process, reply in
            process.propose(kind, request, reply: reply)
        } completion: { [self] outcome in
            if case .success = outcome { return then() }
            move()
            begin()
        }
    }
}

extension MemberProcess {
    /// However slow `db` is, the changes that wait for it stay within their limit and one entry.
    func judgeStages() {
        let backend = core.applier.backend
        if core.appliedIndex < core.committedIndex, core.isBraked {
            world.recorder.note(.waitedForCompaction, machine.number, core.appliedIndex)
        }
        guard backend.pendingBytes >= core.stages.uncommitted else { return appliedWhenFull = nil }
        // Until the next commit begins, only an entry that was half applied may be finished.
        let last = appliedWhenFull ?? core.appliedIndex + 1
        appliedWhenFull = last
        world.recorder.check(core.appliedIndex <= last, "m\(machine.number) applies entries although `db` has no room")
    }
}

extension Requests {
    static func disarm(_ alarm: Alarm) -> [UInt8] {
        var writer = WireWriter()
        writer.varint(1, UInt64(Etcdserverpb_AlarmRequest.AlarmAction.deactivate.rawValue))
        writer.varint(2, alarm.memberID)
        writer.varint(3, alarm.kind.rawValue)
        return writer.bytes
    }
}
