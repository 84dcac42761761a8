import EtcdAPI
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// In which order requests reach the log while it is full.
@Suite struct ProposalQueueTests {
    private static let value = String(repeating: "v", count: 900)

    /// The log has room for three of the puts, since the last may exceed its limit.
    @Test(arguments: [("put a last", 5), ("put other 1", 5), ("grant 7 60", 3), ("revoke 7", 3)])
    func onlyWhatWritesNoKeyOvertakes(request: String, place: Int) throws {
        let script = try LoopTranscript(members: 1, unapplied: 2_500)
        var answers = try script.play((0..<5).map { "put a \($0)\(Self.value)" } + [request])
        for _ in 0..<5 { answers += try script.play(["log"]) }
        #expect(answers.count == 6)
        #expect(answers.firstIndex { $0.hasPrefix("answer \(request)") } == place)
    }

    /// Each sync takes half a second, and during each the leader proposes something by itself.
    @Test func aLeadersOwnEntriesKeepNoWriteFromASlowLog() throws {
        let member = try SimulatedMember()
        try member.elect()
        func proposeOwn() { #expect(member.consensus.tryPropose([member.consensus.entryWithoutEffect()])) }
        proposeOwn()
        member.turn()
        for round in 0..<5 {
            try member.writeLog()
            if round == 1 { _ = member.request(.put, Requests.put("a", "1"), ticket: 1) }
            proposeOwn()
            for _ in 0..<5 {
                member.tick()
                member.turn()
            }
            try member.synchronizeLog()
            member.turn()
        }
        #expect(member.answers.map(\.ticket) == [1])
    }

    @Test func aWriteThatIsCancelledWithoutALeaderIsNeverApplied() throws {
        let trio = try Trio(seed: 1)
        let member = trio.members[0]
        member.actsUnasked = true
        let id = member.request(.put, Requests.put("cancelled", "1"), ticket: 1)
        _ = member.request(.put, Requests.put("wanted", "1"), ticket: 2)
        member.take(.proposals(.init(origin: 0, proposals: [], arrival: 0, cancelled: [id])))
        member.turn()
        member.tick()
        #expect(member.answers.map(\.ticket) == [1], "its memory is free")
        _ = try trio.elect()
        try trio.tick()
        #expect(try member.contents() == ["wanted": "1"])
    }

    /// The leader would drop what exceeds its queue, and nothing repeats a forwarded write.
    @Test func followersNeverOverfillTheirLeadersQueue() throws {
        var thresholds = MemberThresholds()
        thresholds.stages = .small(unapplied: 2_000, forwarded: 20_000)
        let trio = try Trio(seed: 21, thresholds: thresholds)
        let leader = try trio.elect()
        let followers = trio.members.filter { $0 !== leader }
        for follower in followers {
            for key in 0..<100 as Range<UInt32> {
                _ = follower.request(.put, Requests.put("\(key)", Self.value), ticket: key)
            }
        }
        for _ in 0..<1_000 where followers.contains(where: { $0.answers.count < 100 }) {
            for member in trio.members {
                try member.settle()
                for message in exchange(&member.messages, with: []) {
                    trio.members.first { $0.core.settings.memberID == message.to }?.take(.messages([message]))
                }
            }
        }
        #expect(followers.flatMap(\.answers).count { (try? $0.reply.get()) != nil } == 200)
    }
}
