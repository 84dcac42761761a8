import EtcdMembership
import EtcdRaftMessages
import TestSupport
import Testing

@Suite struct OlderPatchesTests {
    /// A member of etcd 3.5.30, as far as it changes whom it lists as learners and whom it counts as voters.
    private struct OldMember {
        var learners: Set<UInt64>
        var voters: Set<UInt64>

        mutating func apply(_ change: ConfigurationChange, isRefused: Bool) {
            let text = String(decoding: change.context, as: UTF8.self)
            if change.type == .updateNode && !isRefused {
                if text.contains("isLearner") { learners.insert(change.nodeID) } else { learners.remove(change.nodeID) }
            } else if text.contains("isPromote"), learners.remove(change.nodeID) != nil {
                voters.insert(change.nodeID)
            }
        }
    }

    /// The last two are learners at first.
    private let start = Cluster(
        id: 9, members: (1...4).map { Member(id: $0, peerURLs: ["http://m\($0):1"], isLearner: $0 > 2) })

    /// Updates and promotions in any order, with corrections among them or not: in the end all count the same voters.
    @Test(arguments: 1...200 as ClosedRange<UInt64>) func correctionsLeadToTheSameVoters(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var cluster = start
        var patches = OlderPatches()
        var old = OldMember(learners: [3, 4], voters: [1, 2])

        func apply(_ type: ConfigurationChangeType, _ id: UInt64, _ context: [UInt8]) {
            let change = ConfigurationChange(type: type, nodeID: id, context: context)
            var isRefused = false
            do {
                try cluster.validate(change)
                _ = try cluster.apply(change)
            } catch {
                isRefused = true
            }
            patches.note(change, isRefused: isRefused, in: cluster)
            old.apply(change, isRefused: isRefused)
        }

        func correct() {
            for id in patches.misread {
                if let next = patches.correction(of: id, in: cluster) { apply(next.type, id, next.context) }
            }
        }

        for _ in 0..<Int.random(in: 1...12, using: &random) {
            let id = UInt64.random(in: 1...4, using: &random)
            switch Int.random(in: 0..<4, using: &random) {
            case 0: apply(.addNode, id, MemberJSON.promotion(of: id))
            case 1: correct()
            default:
                // One in ten is refused, since the URL is another member's.
                let host = Int.random(in: 0..<10, using: &random) == 0 ? id % 4 + 1 : id
                let update = Member(id: id, peerURLs: ["http://m\(host):1"], isLearner: .random(using: &random))
                apply(.updateNode, id, MemberJSON.encode(update))
            }
        }
        let members = cluster.members
        // What one correction leaves the next one mends: a learner's name for it, and then its promotion.
        correct()
        correct()
        #expect(patches.misread.isEmpty)
        #expect(cluster.members == members, "to all others a correction says nothing new")
        #expect(old.voters == Set(members.values.filter { !$0.isLearner }.map(\.id)))
        #expect(old.learners == Set(members.values.filter(\.isLearner).map(\.id)))
    }

    @Test func whoeverIsRemovedIsForgotten() throws {
        var cluster = start
        var patches = OlderPatches()
        let update = Member(id: 3, peerURLs: ["http://m3:2"])
        patches.note(
            ConfigurationChange(type: .updateNode, nodeID: 3, context: MemberJSON.encode(update)), isRefused: false,
            in: cluster)
        #expect(patches.misread == [3])
        let removal = ConfigurationChange(type: .removeNode, nodeID: 3)
        _ = try cluster.apply(removal)
        patches.note(removal, isRefused: false, in: cluster)
        #expect(patches == OlderPatches())
    }
}
