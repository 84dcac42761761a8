import EtcdAPI
import EtcdApplier
import EtcdMemberCore
import EtcdMembership
import EtcdRaftMessages
import EtcdStoreV2
import SwiftProtobuf

/// The cluster's version and the target of its downgrade as the log has them, in the forms of all versions.
struct VersionModel {
    struct State: Equatable {
        var version: ClusterVersion?
        var target: ClusterVersion?

        /// A rise from 3.4 ends a downgrade to it.
        mutating func set(_ new: ClusterVersion?) {
            if version?.minor == 4, target == version, new?.minor ?? 0 > 4 { target = nil }
            version = new
        }
    }

    /// After each entry, by index from 0 on.
    private(set) var states = [State()]

    /// Reads those of the `committed` entries that are new.
    mutating func follow(_ committed: [Entry]) {
        for entry in committed.dropFirst(states.count - 1) {
            var state = states[states.count - 1]
            if entry.type == .normal { entry.data.withUnsafeBytes { Self.apply($0, to: &state) } }
            states.append(state)
        }
    }

    private static func apply(_ bytes: UnsafeRawBufferPointer, to state: inout State) {
        guard let request = try? RaftRequestView(bytes) else {
            guard let request = try? StoreV2Request(decoding: bytes) else { return }
            let path = KeyValueModel.text(request.path)
            if path == "/0/version" { state.set(ClusterVersion(KeyValueModel.text(request.value))) }
            if path.hasPrefix("/0/members/"), let downgrade = DowngradeState(inAttributes: request.value) {
                state.target = downgrade.target
            }
            return
        }
        if request.kind == .clusterVersionSet {
            let set = try? Membershippb_ClusterVersionSetRequest(serializedBytes: Array(request.request))
            state.set(ClusterVersion(set?.ver ?? ""))
        } else if request.kind == .downgradeInfoSet {
            let set = try? Membershippb_DowngradeInfoSetRequest(serializedBytes: Array(request.request))
            state.target = ClusterVersion(set?.ver ?? "")
        }
    }
}

/// The person who takes the cluster back to earlier versions and thinks better of it. In the end the downgrade is canceled, and
/// the cluster must return to the version of its servers.
final class DowngradeOperator: SimulatedClient {
    private static let refusals: [EtcdError] = [
        .clusterVersionUnavailable, .invalidDowngradeTargetVersion, .downgradeInProcess, .noInflightDowngrade,
    ]

    private var model = VersionModel()
    private var isEnding = false

    override func stop() { isEnding = true }

    override var isAtRest: Bool {
        model.follow(world.observer.committed)
        return model.states.last == VersionModel.State(version: .server)
    }

    override func begin() {
        afterPause(around: 400_000) { [self] in
            compareMembers()
            let target = ClusterVersion(3, 3 + random.below(5))
            if !isEnding {
                ask(
                    random.pick([.validate(target.series), .enable(target.series), .enable(target.series), .cancel]),
                    target)
            } else if model.states.last?.target != nil {
                ask(.cancel, target)
            }
            move()
            begin()
        }
    }

    private func compareMembers() {
        model.follow(world.observer.committed)
        for process in world.machines.compactMap(\.process) {
            let core = process.core
            // After a start the database may be ahead of what is applied.
            guard core.applier.backend.consistentIndex <= core.appliedIndex else { continue }
            let own = VersionModel.State(version: core.clusterVersion, target: core.applier.cluster.downgradeTarget)
            let expected = model.states[Int(core.appliedIndex)]
            world.recorder.check(
                own == expected,
                "m\(process.machine.number) has another version after entry \(core.appliedIndex) than the log: \(own), not \(expected)"
            )
        }
    }

    private func ask(_ action: DowngradeAction, _ target: ClusterVersion) {
        let known = world.observer.committed.count
        call { [self] process, reply in
            process.ask({ .downgrade(action, $0) }) { [self] result in
                model.follow(world.observer.committed)
                check(result, of: action, target, during: model.states[known...])
                reply(result)
            }
        } completion: { _ in
        }
    }

    /// An answer must fit some state that the cluster had during the call, and what it says is done must be in the log.
    private func check(
        _ result: MemberProcess.Reply, of action: DowngradeAction, _ target: ClusterVersion,
        during states: ArraySlice<VersionModel.State>
    ) {
        var refusal: EtcdError?
        if case .failure(let error) = result {
            guard Self.refusals.contains(error) else { return }
            refusal = error
        }
        world.recorder.check(
            states.contains { Self.refusal(of: action, target, in: $0) == refusal },
            "c\(number) gets an answer to \(action) that fits no state of the cluster: \(result)")
        guard refusal == nil else { return }
        switch action {
        case .validate: break
        case .enable:
            world.recorder.note(.downgraded, -number, UInt64(target.minor))
            world.recorder.check(states.contains { $0.target == target }, "the log lacks the downgrade to \(target)")
        case .cancel:
            world.recorder.check(states.contains { $0.target == nil }, "the log lacks the end of a downgrade")
        }
    }

    private static func refusal(
        of action: DowngradeAction, _ target: ClusterVersion, in state: VersionModel.State
    ) -> EtcdError? {
        if case .cancel = action { return state.target == nil ? .noInflightDowngrade : nil }
        guard let version = state.version else { return .clusterVersionUnavailable }
        guard target.minor >= 4, target < version else { return .invalidDowngradeTargetVersion }
        return state.target == nil ? nil : .downgradeInProcess
    }
}
