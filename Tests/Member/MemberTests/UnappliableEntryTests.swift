import EtcdAPI
import EtcdApplier
import EtcdMembership
import EtcdRaftMessages
import EtcdWireFormat
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// What a member does at an entry that it cannot apply: others may have, so it ends before it answers anybody.
@Suite struct UnappliableEntryTests {
    private static func entry(
        _ kind: RaftRequestView.Kind, _ request: [UInt8], header: [UInt8] = [0x08, 0x07]
    ) -> [UInt8] {
        var writer = WireWriter()
        writer.alwaysBytes(kind.rawValue, request)
        writer.alwaysBytes(100, header)
        return writer.bytes
    }

    private static let unknownKind: [UInt8] = {
        var writer = WireWriter()
        writer.alwaysBytes(100, [0x08, 0x07])
        writer.alwaysBytes(1400, [0x08, 0x01])
        return writer.bytes
    }()

    static let unappliable: [String: [UInt8]] = [
        "no message": [0xff, 0xff],
        "a request of a later version": unknownKind,
        "two requests": entry(.put, Requests.put("a", "1")) + entry(.txn, []),
        "a put that ends too early": entry(.put, [0x0a, 0x05, 0x61]),
        "a user's name that is no UTF-8": entry(.authUserAdd, [0x0a, 0x01, 0xe9]),
        "a caller's name that is no UTF-8": entry(
            .put, Requests.put("a", "1"), header: [0x08, 0x07, 0x12, 0x01, 0xe9]),
        "an alarm of an unknown type": entry(.alarm, [0x08, 0x01, 0x18, 0x07]),
    ]

    @Test(arguments: unappliable.keys.sorted())
    func theMemberEnds(what: String) throws {
        let member = try SimulatedMember()
        try member.elect()
        let before = member.put("before", "1")
        member.consensus.propose([(7, try #require(Self.unappliable[what]))], now: member.now)
        let after = member.put("after", "1")
        try member.settle()
        let refusal = try #require(member.refusal)
        #expect(refusal.description.contains("cannot be applied: "))
        #expect(member.takeReply(before) != nil)
        #expect(member.takeReply(7) == nil)
        #expect(member.takeReply(after) == nil)
        #expect(try member.contents() == ["before": "1"])
    }

    /// Members of genuine etcd may have higher limits than this one has for its clients.
    @Test func largeTransactionsOfOthersAreApplied() throws {
        let member = try SimulatedMember()
        try member.elect()
        let put = RequestOp.put(PutRequest(key: Array("deep".utf8), value: [0x31]))
        var deep = TxnRequest(success: [put])
        for _ in 0..<600 { deep = TxnRequest(success: [.txn(deep)]) }
        let wide = TxnRequest(
            compare: [Compare](
                repeating: Compare(key: [0x61], target: .version, operand: .version(0)),
                count: TxnDecodingLimits.defaultElements + 1),
            success: [.put(PutRequest(key: Array("wide".utf8), value: [0x31]))])
        member.propose(.txn, Requests.txn(deep))
        member.propose(.txn, Requests.txn(wide))
        try member.settle()
        #expect(member.refusal == nil)
        #expect(try member.contents() == ["deep": "1", "wide": "1"])
    }

    /// Where no member of any version gets past an entry, nothing is lost by going on without it.
    @Test func whatNobodyCanApplyChangesNothing() throws {
        let member = try SimulatedMember()
        try member.elect()
        member.put("b", "1")
        var name = WireWriter()
        name.alwaysBytes(1, [UInt8](repeating: 0x72, count: 32_769))
        var kept = PutRequest(key: [0x62])
        kept.ignoreValue = true
        let half = TxnRequest(success: [.deleteRange(DeleteRangeRequest(key: [0x61], rangeEnd: [0])), .put(kept)])
        let requests = [
            member.propose(.authRoleAdd, name.bytes), member.propose(.authUserAdd, name.bytes),
            member.propose(.txn, Requests.txn(half)),
        ]
        try member.settle()
        for request in requests {
            guard case .failure = member.takeReply(request) else {
                Issue.record("request \(request) was carried out")
                continue
            }
        }
        #expect(member.refusal == nil)
        #expect(try member.contents() == ["b": "1"])
        try member.commitNow()
    }

    /// Earlier versions of this server passed over such entries. Their logs open all the same.
    @Test func entriesThatWerePassedOverStayBehind() throws {
        let member = try SimulatedMember()
        try member.elect()
        let index = member.core.appliedIndex + 1
        member.core.applier.backend.setConsistentIndex(index, term: member.consensus.term)
        member.consensus.propose([(7, [0xff, 0xff])], now: member.now)
        let after = member.put("after", "1")
        try member.settle()
        #expect(member.refusal == nil)
        #expect(member.takeReply(after) != nil)
    }
}
