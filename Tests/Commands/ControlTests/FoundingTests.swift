import EtcdMembership
import Testing

@testable import etcdctl

@Suite struct FoundingTests {
    private static let endpoints = ["a:2379", "b:2379", "c:2379"]

    private func empty(_ token: String, among endpoints: [String] = FoundingTests.endpoints) -> String? {
        Founding(token: token, endpoints: endpoints).statement
    }

    private func steps(of token: String, _ rounds: [[String?]]) -> [Founding.Step] {
        var founding = Founding(token: token, endpoints: Self.endpoints.reversed())
        return rounds.map { founding.next($0) }
    }

    @Test func onlyTheFirstFoundsAndOnlyAfterTwoEqualRounds() {
        let all = [empty("1"), empty("2"), empty("3")]
        #expect(steps(of: "1", [all, all]) == [.wait, .found])
        for token in ["2", "3", "unlisted"] { #expect(steps(of: token, [all, all, all]) == [.wait, .wait, .wait]) }
    }

    @Test func aMemberThatWasAwayMayHaveHadDataMeanwhile() {
        let (all, restarted) = ([empty("1"), empty("2"), empty("3")], [empty("1"), empty("2"), empty("4")])
        #expect(steps(of: "1", [all, restarted, restarted]) == [.wait, .wait, .found])
        #expect(steps(of: "1", [all, [empty("1"), nil, empty("3")], all]) == [.wait, .join(["b:2379"]), .wait])
    }

    @Test func nothingButItsOwnWordShowsAMemberEmpty() {
        let others = [nil, "", "ok", empty("3", among: Self.endpoints + ["d:2379"]), empty("3", among: ["c:2379"])]
        for other in others {
            let round = [empty("1"), empty("2"), other]
            #expect(steps(of: "1", [round, round]) == [.join(["c:2379"]), .join(["c:2379"])])
        }
    }

    @Test(arguments: [
        ("nobody responds", nil, false), ("its own learner", MemberState(id: 2, clusterID: 9), false),
        ("an unnamed cluster", MemberState(id: 2), false), ("another cluster", MemberState(id: 2, clusterID: 8), true),
        ("a copy of itself", MemberState(id: 1, clusterID: 9), true),
    ])
    func aLoneMemberStartsBesideNoOtherCluster(what: String, state: MemberState?, isRival: Bool) {
        #expect(Founding.rival(of: (member: 1, cluster: 9), among: [nil, state]) == (isRival ? 1 : nil))
    }

    /// The log is that of the member 1, and the place is that of "a" at the URL "x". Members are `id:name:URL`.
    @Test(arguments: [
        ("its own", "1:a:x 2:b:y", false), ("a neighbour's", "1:b:y 2:a:x", true),
        ("in a new pod", "1:c:z 2:b:y", true),
        ("joining, with its predecessor", "2:a:x 3:b:y", false), ("not started yet", "1::x 2:b:y", false),
        ("restored", "1:a:x", true),
    ])
    func onlyDataThatMayBeACopyWaitsForALookAtTheOthers(what: String, listed: String, looks: Bool) {
        let members = listed.split(separator: " ").map {
            let parts = $0.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
            return EtcdMembership.Member(id: UInt64(parts[0])!, name: parts[1], peerURLs: [parts[2]])
        }
        let wish = Replacement.Wish(name: "a", peerURLs: ["x"], staysLearner: true, isRemoved: true)
        #expect(Founding.mayHaveRival(1, among: members, at: wish) == looks)
    }

    @Test func aMemberAtTwoAddressesSpeaksForNeither() {
        let round = [empty("1"), empty("2"), empty("2")]
        #expect(steps(of: "1", [round, round]).last == .join(["b:2379", "c:2379"]))
    }
}
