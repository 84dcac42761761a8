import EtcdAPI
import EtcdBackend
import EtcdDataDirectory
import EtcdDisk
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdWatch

/// What an operator does when a cluster is lost, rehearsed beside the run at any moment of it: a new cluster is made from one
/// member's backup, or from its directory with `--force-new-cluster`. It must hold what the model had at some revision, no older than
/// what that member had for certain, and hand the same to a member that joins.
struct RecoveryDrill {
    /// Later than any run ends, in milliseconds, so that requests get new ids.
    private static let laterTime: Int64 = 10_000_000

    unowned let world: World
    var random: SimulationRandom
    /// What a restore adds to the revision.
    private(set) var bump: Int64 = 0

    /// `etcdctl snapshot save`, and `etcdutl snapshot restore` on another machine.
    func restoreBackup(of process: MemberProcess) {
        let floor = process.core.applier.store.currentRevision
        process.ask({ .database($0) }) { [self] copy in
            if process.machine.isInjured { return }
            var backup: [UInt8] = []
            do {
                try process.machine.withoutFaults { try copy.snapshot.get().write { backup += $0 } }
            } catch {
                return world.recorder.check(process.machine.powerIsLost, "a backup fails: \(error)")
            }
            var drill = self
            drill.bump = drill.random.pick([0, 1, 1_000_000])
            let bump = drill.bump
            let bounds = (floor, world.observer.model)
            drill.rehearse("a backup of m\(process.machine.number)", noting: .backupRestored, within: bounds) {
                member in
                try member.disk.plant(backup, at: "backup", modifiedAt: nil)
                var restoration = SnapshotRestoration(snapshot: "backup")
                restoration.chunkSize = 10_000
                restoration.checksIntegrity = false
                restoration.revisionBump = bump
                try restoration.restore(member.configuration, on: member.disk)
            }
        }
    }

    /// The directory is as a kill would leave it, or the member is down already. Operators take one of the first members: a later one
    /// may be a learner, or have an empty log.
    mutating func forceNewCluster(from machine: SimulatedMachine) {
        guard machine.number < world.settings.members, !machine.powerIsLost, !machine.isInjured,
            let image = try? machine.withoutFaults({ try DirectoryImage(machine.disk) }),
            !image.segments.isEmpty
        else { return }
        rehearse(
            "a new cluster forced from m\(machine.number)", noting: .newClusterForced,
            within: world.observer.bounds(ofForcing: machine), isRemoved: world.observer.isRemoved(machine.memberID)
        ) { member in
            try image.plant(on: member.disk)
            member.configuration.forcesNewCluster = true
        }
    }

    private mutating func rehearse(
        _ what: String, noting kind: Recorder.Kind, within bounds: (floor: Int64, newest: KeyValueModel),
        isRemoved: Bool = false,
        prepare: (SweepMember) throws -> Void
    ) {
        do {
            let trial = try SweepTrial(
                SweepMember.Style(isLarge: true), possible: [], at: Self.laterTime, random.fork())
            let member = trial.member
            try prepare(member)
            do {
                try trial.start()
                try check(trial, against: bounds.newest, floor: bounds.floor)
                member.configuration.forcesNewCluster = false
                member.stop(random.pick(SweepMember.Stop.allCases), &random)
                try trial.start()
                try checkNewMember(trial)
            } catch is SweepTrial.Refused {
                if isRemoved && member.refusal?.contains("was removed from its cluster") == true { return }
                throw SweepViolation(description: "it ends: \(member.refusal ?? "")")
            }
            world.recorder.note(kind, 0)
        } catch {
            world.recorder.violate("\(what) does not work: \(error)")
        }
    }

    private func check(_ trial: SweepTrial, against model: KeyValueModel, floor: Int64) throws {
        guard let core = trial.member.core else { throw SweepTrial.Refused() }
        let store = core.applier.store
        let revision = store.currentRevision - bump
        try trial.require(
            (floor...model.revision).contains(revision),
            "it is at revision \(revision), not at \(floor) to \(model.revision)")
        try trial.require(
            try store.contents() == model.contents(at: revision), "it has other keys than the model at \(revision)")
        try trial.require(
            Array(core.applier.cluster.members.keys) == [core.settings.memberID], "it has other members than itself")
        let first = max(store.compactedRevision, 1)
        let expected = bump > 0 ? [] : model.events(from: first, through: revision, in: "\0", "~")
        try trial.require(
            try watchedEvents(store.view(), from: first, trial) == expected,
            "a watch from \(first) gets other events than happened")
    }

    /// What a watch of all keys gets that begins at `revision`.
    private func watchedEvents(_ view: StoreView, from revision: Int64, _ trial: SweepTrial) throws -> [KeyValueModel
        .Event]
    {
        let loop = WatchLoop(
            WatchOptions(clusterID: 1, memberID: 1), currentRevision: view.currentRevision,
            compactedRevision: view.compactedRevision, now: 0)
        let stream = WatchStreamID(1)
        var request = WatchCreate(key: [0], rangeEnd: Array("~".utf8))
        request.startRevision = revision
        loop.take(.open(stream))
        loop.take(.create(stream, request, WatchAccess.Claim(holder: nil, state: .empty)))
        var events: [KeyValueModel.Event] = []
        repeat {
            let orders = loop.turn { view }
            try trial.require(orders.ended.isEmpty, "a watch ends: \(orders.ended)")
            for delivery in orders.deliveries {
                events += try Etcdserverpb_WatchResponse(serializedBytes: delivery.bytes).events.map(
                    KeyValueModel.Event.init)
                loop.take(.written([(stream, delivery.charge)]))
            }
        } while loop.slowWatcherCount > 0
        return events
    }

    private func checkNewMember(_ trial: SweepTrial) throws {
        let other = try trial.addMember()
        other.start(at: trial.cluster.now)
        let hasCaughtUp = trial.cluster.run {
            other.isReady && other.core?.appliedIndex == trial.member.core?.appliedIndex
        }
        guard hasCaughtUp, let own = trial.member.core, let new = other.core else {
            throw SweepViolation(description: "a new member does not catch up: \(other.refusal ?? "")")
        }
        try trial.require(
            try own.applier.store.view().hashByRevision(0) == new.applier.store.view().hashByRevision(0),
            "a new member gets other keys")
    }
}
