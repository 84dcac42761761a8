import EtcdAPI
import EtcdApplier
import EtcdMVCC
import EtcdMembership
import EtcdRepair
import EtcdWireFormat
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

private func etcd(_ release: String) -> PeerRules { .etcd(PatchRelease(release)!) }

private func ours(_ rulings: Ruling..., knownFrom: UInt64 = 1) -> PeerRules {
    var precedents = Precedents(knownFrom: knownFrom)
    for ruling in rulings { precedents.add(ruling) }
    return .ours(precedents)
}

/// Entries that some releases of etcd carry out and others refuse.
@Suite struct ContestTests {
    /// The peers have the IDs from 1 on, and the first has proposed the entry at index 9. Any member with `flaw` carries it out.
    @Test(
        arguments: [
            ([etcd("3.5.16"), etcd("3.5.16")], PatchFlaws.uncheckedNestedTransactions, "carried out"),
            ([etcd("3.5.30"), ours()], .uncheckedNestedTransactions, "refused"),
            ([ours(), etcd("3.4.23")], .grantsEmptyRanges, "carried out"),
            ([ours(), ours()], .grantsEmptyRanges, "refused"),
            ([etcd("3.5.16"), etcd("3.5.30")], .uncheckedPutOptions, "carried out in doubt"),
            ([etcd("3.5.30"), etcd("3.5.16")], .uncheckedPutOptions, "refused in doubt"),
            ([etcd("3.5.30"), etcd("3.5.16"), etcd("3.5.16"), ours()], .uncheckedPutOptions, "carried out in doubt"),
            ([etcd("3.5.16"), .unknown], .uncheckedPutOptions, "carried out in doubt"),
            ([etcd("3.5.30"), etcd("3.5.30")], .uncheckedUnderAlarm, "carried out in doubt"),
            ([etcd("3.5.36"), etcd("3.6.0")], .uncheckedUnderAlarm, "refused"),
            ([etcd("3.6.18"), ours()], .skipsReadsOfOthers, "refused"),
            ([ours(), etcd("3.6.18")], .skipsReadsOfOthers, "carried out"),
            // The member of etcd has been replaced or updated since.
            (
                [ours(knownFrom: 10), ours(Ruling(index: 9, flaws: .grantsEmptyRanges, isCertain: true))],
                .grantsEmptyRanges, "carried out"
            ),
            (
                [etcd("3.4.45"), ours(Ruling(index: 9, flaws: .grantsEmptyRanges, isCertain: true))],
                .grantsEmptyRanges, "carried out"
            ),
            ([ours(knownFrom: 10), ours()], .grantsEmptyRanges, "refused in doubt"),
        ] as [([PeerRules], PatchFlaws, String)])
    func anEntryEndsAsOnTheOtherMembers(_ peers: [PeerRules], _ flaw: PatchFlaws, _ expected: String) {
        let ruling = Ruling(
            at: 9, peers: Dictionary(uniqueKeysWithValues: zip(1..., peers)), own: [], isProposer: { $0 == 1 },
            admission: { $0.contains(flaw) ? .admitted : .refused(.permissionDenied) })
        #expect(
            (ruling.flaws.contains(flaw) ? "carried out" : "refused") + (ruling.isCertain ? "" : " in doubt")
                == expected)
    }

    /// Three members under NOSPACE with a nested put in their log, which etcd carries out before 3.5.33.
    private struct Scene {
        let trio: Trio
        let member: SimulatedMember

        init() throws {
            trio = try Trio(seed: 5)
            let leader = try trio.elect()
            member = try #require(trio.follower)
            leader.put("before", "")
            var alarm = Etcdserverpb_AlarmRequest()
            (alarm.action, alarm.alarm) = (.activate, .nospace)
            leader.propose(.alarm, try alarm.serializedBytes())
            var writer = WireWriter()
            TxnRequest(success: [.txn(TxnRequest(success: [.put(PutRequest(key: Array("nested".utf8)))]))]).encode(
                into: &writer)
            leader.propose(.txn, writer.bytes)
            alarm.action = .deactivate
            leader.propose(.alarm, try alarm.serializedBytes())
            try trio.settle()
        }

        /// `member` hears `own` from its peers, and they hear `others` from theirs.
        func tell(_ own: [PeerRules], others: PeerRules) throws {
            for one in trio.members {
                for (place, errand) in exchange(&one.errands, with: []).enumerated() {
                    one.loop.finishErrand(errand.ticket, .rules(one === member ? own[place] : others))
                }
            }
            try trio.settle()
        }

        /// Lets time pass, in which the others give `member` their hashes as etcd does.
        func compare(seconds: Int) throws {
            member.actsUnasked = true
            for _ in 0..<10 * seconds {
                try trio.tick()
                for errand in exchange(&member.errands, with: []) {
                    member.loop.finishErrand(errand.ticket, outcome(of: errand.work))
                }
            }
        }

        private func outcome(of work: Errand.Work) -> Errand.Outcome {
            if case .wholeDigest(let span, let view) = work {
                return HistoryDigest(ofWhole: span, in: view).map { .digest($0) } ?? .failed
            }
            guard case .ask(let peer, .hash(let revision), _) = work,
                let store = trio.members.first(where: { $0.core.settings.memberID == peer.id })?.store,
                let hash = try? store.view().hashes.hash(at: revision)
            else { return .failed }
            return .peerHash(
                MemberHash(
                    memberID: peer.id, hash: hash.hash, compactRevision: hash.compactRevision,
                    currentRevision: hash.currentRevision))
        }

        /// The responses to a put through `member`, before any time has passed.
        func put() throws -> [EtcdError?] {
            _ = member.request(.put, Requests.put("after", "", lease: 0), ticket: 1)
            try trio.settle()
            return responses()
        }

        func responses() -> [EtcdError?] {
            exchange(&member.answers, with: []).map { if case .failure(let error) = $0.reply { error } else { nil } }
        }
    }

    @Test(arguments: [("3.5.30", ["before", "nested"]), ("3.5.37", ["before"])])
    func applyingWaitsForTheVersionsAndFollowsThem(release: String, keys: [String]) throws {
        let scene = try Scene()
        #expect(scene.member.core.applier.isOutOfSpace && !scene.member.core.hasMoreToApply)
        try scene.tell([etcd(release), etcd(release)], others: etcd(release))
        #expect(try scene.member.contents().keys.sorted() == keys)
        #expect(try scene.put() == [nil])
    }

    @Test func inDoubtAWriteIsAcknowledgedOnceAMajorityHasIt() throws {
        let scene = try Scene()
        try scene.tell([etcd("3.5.30"), .unknown], others: etcd("3.5.30"))
        #expect(try scene.put() == [])
        try scene.compare(seconds: 1)
        #expect(scene.responses() == [nil])
        #expect(try scene.put() == [nil])
    }

    @Test func aRestartForgetsNeitherTheRulingNorTheDoubt() throws {
        let scene = try Scene()
        try scene.tell([etcd("3.5.30"), .unknown], others: etcd("3.5.30"))
        try scene.member.restart()
        try scene.trio.tick()
        #expect(scene.member.core.contests.precedents.rulings.map(\.isCertain) == [false])
        #expect(try scene.put() == [])
    }

    @Test func aMemberThatHasGuessedWronglyAcknowledgesNothingAndStops() throws {
        let scene = try Scene()
        try scene.tell([etcd("3.5.30"), .unknown], others: etcd("3.5.37"))
        #expect(try scene.put() == [])
        try scene.compare(seconds: 5)
        #expect(!scene.responses().contains(nil))
        #expect(scene.member.core.isDamaged)
    }

    @Test(arguments: [("3.5.30", true), ("3.5.37", false)])
    func aMemberThatHasLeftOutAWriteStopsThoughNoClientComes(others: String, stops: Bool) throws {
        let scene = try Scene()
        try scene.tell([etcd("3.5.37"), .unknown], others: etcd(others))
        try scene.compare(seconds: 1)
        #expect(scene.member.core.isDamaged == stops)
    }

    @Test func aJoinerGetsTheLogOnlyFromWhoHasAppliedAllOfItWithoutAContest() throws {
        let scene = try Scene()
        #expect(scene.member.consensus.firstAvailableIndex == 1)
        try scene.tell([ours(), ours()], others: ours())
        scene.member.put("more", "")
        try scene.trio.settle()
        #expect(scene.member.consensus.firstAvailableIndex == 2)

        let alone = try SimulatedMember()
        try alone.elect()
        #expect(alone.consensus.firstAvailableIndex == 1)
        try alone.restart()
        try alone.elect()
        #expect(alone.consensus.firstAvailableIndex == 2)
    }
}
