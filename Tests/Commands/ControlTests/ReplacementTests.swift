import EtcdMessages
import TestSupport
import Testing

@testable import etcdctl

/// A cluster with etcd's rules for changes, but without its check of removals: that may be turned off.
private struct ModelCluster {
    struct Member {
        var listed: ListedMember
        var isUp = true
        var hasCaughtUp = true
    }

    var members: [Member]
    var hasMetrics = true
    /// The members that this machine never reaches.
    var hidden: Set<UInt64> = []
    /// Whether a member is added only while all voters are connected, as in etcd 3.4 and 3.5.
    var needsAll = true
    var now = Duration.zero
    var connectedSince = Duration.seconds(-60)
    var removed: [UInt64] = []
    private var nextID: UInt64 = 100

    init(_ count: Int) {
        members = (ClusterFacts.healthy(count).endpoints[0].members?.value ?? []).map { Member(listed: $0) }
    }

    var voters: [Member] { members.filter { !$0.listed.isLearner } }
    var hasQuorum: Bool { voters.count(where: \.isUp) > voters.count / 2 }

    /// What a survey finds, which misses the members in `unseen`. One that is `starting` meanwhile is listed, and not yet connected.
    func view(unseen: Set<UInt64> = [], starting: UInt64? = nil) -> ClusterView {
        var facts = ClusterFacts()
        let silence = Obstacle(.silence, "no response in time")
        for member in members {
            guard let url = member.listed.clientURLs.first else { continue }
            guard member.isUp, member.hasCaughtUp, !unseen.union(hidden).contains(member.listed.id) else {
                facts.endpoints.append(EndpointFacts(url: url, status: .failure(silence)))
                continue
            }
            let leader = hasQuorum ? voters.first(where: \.isUp)?.listed.id : nil
            let state = MemberState(id: member.listed.id, clusterID: 1, hasLeader: hasQuorum, leader: leader ?? 0)
            var endpoint = EndpointFacts(url: url, status: .success(state))
            if !member.listed.isLearner {
                (endpoint.members, endpoint.read) = (
                    .success(members.map(\.listed)), hasQuorum ? .success(()) : .failure(silence)
                )
            }
            facts.endpoints.append(endpoint)
            let connected = Set(members.filter { $0.isUp && $0.listed.id != starting }.map(\.listed.id))
            if hasMetrics { facts.metrics[url] = .success(MemberMetrics(state: state, connectedPeers: connected)) }
        }
        return ClusterView(facts)
    }

    mutating func apply(_ change: Replacement.Change, urls: [String]) -> EtcdError? {
        guard hasQuorum else { return .timeout }
        switch change {
        case .remove(let id):
            guard members.contains(where: { $0.listed.id == id }) else { return .memberNotFound }
            members.removeAll { $0.listed.id == id }
            removed.append(id)
        case .addLearner:
            if now - connectedSince < .seconds(5) || (needsAll && !voters.allSatisfy(\.isUp)) { return .unhealthy }
            if members.contains(where: { $0.listed.peerURLs == urls }) { return .peerURLExists }
            if members.contains(where: \.listed.isLearner) { return .tooManyLearners }
            nextID += 1
            members.append(
                Member(
                    listed: ListedMember(id: nextID, peerURLs: urls, isLearner: true), isUp: false, hasCaughtUp: false))
        case .promote(let id):
            guard let place = members.firstIndex(where: { $0.listed.id == id }) else { return .memberNotFound }
            guard members[place].listed.isLearner else { return .memberNotLearner }
            members[place].listed.isLearner = false
        }
        return nil
    }

    /// The operator starts the new member, and later it has caught up.
    mutating func advance(_ id: UInt64, name: String) {
        guard let place = members.firstIndex(where: { $0.listed.id == id }) else { return }
        members[place].hasCaughtUp = members[place].isUp
        members[place].isUp = true
        (members[place].listed.name, members[place].listed.clientURLs) = (name, ["http://new:2379"])
    }

    /// One run without failures, in words.
    mutating func transcript(_ wish: Replacement.Wish) -> [String] {
        var (replacement, lines) = (Replacement(wish), [String]())
        var announced: UInt64?
        while true {
            now += .seconds(1)
            switch replacement.next(view(), now: now) {
            case .change(let change, _):
                let error = apply(change, urls: wish.peerURLs)
                if let error {
                    replacement.failed(Obstacle(.refusal, error.message))
                } else {
                    lines.append("\(change)")
                }
            case .announce(let id, let cluster):
                announced = id
                lines.append(cluster)
            case .wait: if let announced { advance(announced, name: wish.name) }
            case .done(_, let text), .refuse(let text): return lines + [text]
            }
        }
    }
}

@Suite struct ReplacementTests {
    private static let wish = Replacement.Wish(name: "c", peerURLs: ["http://c:2380"])

    private func transcript(
        of count: Int = 3, down: [Int] = [3], _ wish: Replacement.Wish = wish,
        _ change: (inout ModelCluster) -> Void = { _ in }
    ) -> [String] {
        var cluster = ModelCluster(count)
        for number in down { cluster.members[number - 1].isUp = false }
        change(&cluster)
        return cluster.transcript(wish)
    }

    @Test func aDeadMemberIsReplaced() {
        #expect(
            transcript { $0.connectedSince = .zero } == [
                "remove(3)", "addLearner", "a=http://a:2380,b=http://b:2380,c=http://c:2380", "promote(101)",
                "has taken its place and votes",
            ])
    }

    @Test func aDeadLearnerCanStayALearner() {
        let wish = Replacement.Wish(name: "d", peerURLs: ["http://d:2380"], staysLearner: true)
        let lines = transcript(of: 4, down: [4], wish) { $0.members[3].listed.isLearner = true }
        #expect(lines.first == "remove(4)" && lines.last == "has taken its place as a learner")
    }

    /// The learner of an earlier start may have acknowledged entries, with or without a name.
    @Test(arguments: ["", "d"], [false, true]) func anEmptyMemberNeverTakesAnIDThatMayHaveRun(
        name: String, seemsUp: Bool
    ) {
        let wish = Replacement.Wish(name: "d", peerURLs: ["http://d:2380"], staysLearner: true, isEmptyItself: true)
        let lines = transcript(of: 4, down: seemsUp ? [] : [4], wish) {
            ($0.members[3].listed.isLearner, $0.members[3].listed.name, $0.members[3].hasCaughtUp) = (true, name, false)
        }
        #expect(seemsUp ? lines.count == 1 && lines[0].contains("still runs") : lines.first == "remove(4)", "\(lines)")
    }

    @Test func refusalsComeBeforeAnyChange() {
        let refusals: [([String], String)] = [
            (transcript(down: []), "serves and votes"),
            (transcript(down: [], .init(name: "c", peerURLs: ["http://x:1"])), "c is serving"),
            (transcript { $0.members[2] = .init(listed: $0.members[2].listed, hasCaughtUp: false) }, "c still runs"),
            (transcript(down: [2, 3]), "no member with a quorum"),
            (transcript(of: 5, down: [3, 4]) { $0.members[4].hasCaughtUp = false }, "the quorum would be at risk"),
            (transcript(of: 4) { $0.members[3].listed.isLearner = true }, "d is a learner"),
            (transcript(.init(name: "c", peerURLs: ["http://b:2380"])), "the member b has one of these"),
            (transcript(.init(name: "typo", peerURLs: ["http://x:1"])), "no member is named typo"),
            (
                transcript(.init(name: "c", peerURLs: ["http://x:1"])) { $0.members[0].listed.name = "c" },
                "several members"
            ),
        ]
        for (lines, beginning) in refusals { #expect(lines.count == 1 && lines[0].hasPrefix(beginning), "\(lines)") }
    }

    @Test(arguments: [false, true], ["a", "b", "c"]) func aMemberOutOfReachIsNotTakenForDead(
        hasMetrics: Bool, name: String
    ) {
        let lines = transcript(down: [], .init(name: name, peerURLs: ["http://\(name):2380"])) { cluster in
            cluster.hasMetrics = hasMetrics
            cluster.hidden = Set(cluster.members.map(\.listed).filter { $0.name == name }.map(\.id))
        }
        let reason = hasMetrics || name == "a" ? "still runs" : "may be serving"
        #expect(lines.count == 1 && lines[0].contains(reason), "\(lines)")
    }

    @Test func theUsersWordCountsOnlyForItsMemberAndWhereNothingIsKnown() {
        func first(_ name: String, stopped: UInt64, hidden: UInt64) -> String {
            transcript(down: [], .init(name: name, peerURLs: ["http://\(name):2380"], stopped: stopped)) {
                ($0.hasMetrics, $0.hidden) = (false, [hidden])
            }[0]
        }
        #expect(first("c", stopped: 3, hidden: 3) == "remove(3)")
        #expect(first("c", stopped: 2, hidden: 3).hasSuffix("add --stopped=3"))
        #expect(first("a", stopped: 1, hidden: 1).contains("still runs"))
    }

    @Test func twoOfFiveAreReplacedWhereEtcdAddsNobodyWhileOneIsDown() {
        var cluster = ModelCluster(5)
        (cluster.members[2].isUp, cluster.members[3].isUp) = (false, false)
        #expect(
            cluster.transcript(Self.wish) == [
                "remove(3)", "the cluster refuses while d is down; start or replace that, too",
            ])
        #expect(
            cluster.transcript(.init(name: "d", peerURLs: ["http://d:2380"])).last == "has taken its place and votes")
        #expect(cluster.transcript(Self.wish).last == "has taken its place and votes")
        #expect(cluster.voters.count(where: \.isUp) == 5)
    }

    /// Requests and responses are lost, changes apply late, members fail and are overlooked, and the command is interrupted and
    /// run again. Then the trouble ends.
    @Test(arguments: 0..<10 as Range<UInt64>) func anyFailureAtAnyStep(batch: UInt64) {
        for seed in batch * 40..<(batch + 1) * 40 { run(seed: seed) }
    }

    private func run(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        func chance(_ share: Double) -> Bool { Double.random(in: 0..<1, using: &random) < share }
        let size = chance(0.5) ? 3 : 5
        var cluster = ModelCluster(size)
        (cluster.members[2].isUp, cluster.hasMetrics, cluster.needsAll) = (false, chance(0.7), chance(0.5))
        let wish = Replacement.Wish(
            name: "c", peerURLs: [chance(0.5) ? "http://c:2380" : "http://new:2380"],
            stopped: cluster.hasMetrics ? nil : 3)
        var replacement = Replacement(wish)
        var (announced, late): (UInt64?, [Replacement.Change]) = (nil, [])
        let troubled = Int.random(in: 0..<80, using: &random)
        for turn in 0..<troubled + 100 {
            let trouble = turn < troubled ? 1.0 : 0
            cluster.now += .seconds(1)
            for place in cluster.members.indices where cluster.members[place].listed.name.count == 1 {
                guard cluster.members[place].listed.name != "c" else { continue }
                let isUp = cluster.members[place].isUp
                cluster.members[place].isUp = !chance(trouble * (isUp ? 0.03 : 0.7))
                if !isUp { cluster.connectedSince = cluster.now }
            }
            if !late.isEmpty, chance(0.3) { _ = cluster.apply(late.removeFirst(), urls: wish.peerURLs) }
            let starting = cluster.members.first { $0.listed.name.isEmpty }?.listed.id
            if let announced, chance(0.5) { cluster.advance(announced, name: "c") }
            if chance(trouble * 0.15) { replacement = Replacement(wish) }
            let unseen = cluster.members.filter { _ in chance(trouble * 0.05) }
            switch replacement.next(
                cluster.view(unseen: Set(unseen.map(\.listed.id)), starting: starting), now: cluster.now)
            {
            case .change(let change, _):
                var after = cluster
                _ = after.apply(change, urls: wish.peerURLs)
                #expect(cluster.hasQuorum && after.hasQuorum, "seed \(seed): \(change)")
                #expect(after.voters.allSatisfy { $0.hasCaughtUp }, "seed \(seed): \(change)")
                let isLost = chance(trouble * 0.4)
                var error: EtcdError?
                if isLost, chance(0.5) {
                    late.append(change)
                } else {
                    error = cluster.apply(change, urls: wish.peerURLs)
                }
                if let error = isLost ? .timeout : error { replacement.failed(Obstacle(.refusal, error.message)) }
            case .announce(let id, _): announced = id
            case .wait: break
            case .refuse: replacement = Replacement(wish)
            case .done:
                #expect(cluster.removed == [3], "seed \(seed)")
                #expect(cluster.voters.count == size && cluster.members.count == size, "seed \(seed)")
                #expect(cluster.voters.contains { $0.isUp && $0.listed.peerURLs == wish.peerURLs }, "seed \(seed)")
                if turn >= troubled { return }
                replacement = Replacement(wish)
            }
        }
        Issue.record("seed \(seed): the member is not replaced")
    }
}
