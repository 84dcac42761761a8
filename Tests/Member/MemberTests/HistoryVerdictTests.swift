import Testing

@testable import EtcdMemberCore

/// When a member concludes that its own history is wrong.
@Suite struct HistoryVerdictTests {
    private typealias Testimony = HistoryReport.Testimony

    private func report(_ index: UInt64, _ revision: Int64, hash: UInt32? = nil, base: Int64 = 1) -> HistoryReport {
        HistoryReport(index: index, revision: revision, digest: hash.map { HistoryDigest(base: base, hash: $0) })
    }

    @Test func onlyAContradictionCountsAgainstAMember() {
        let own = report(10, 5, hash: 7)
        let cases: [(HistoryReport, Testimony?)] = [
            (report(10, 5, hash: 7), .same), (report(12, 6, hash: 7), .same),
            (report(10, 5, hash: 8), .other(HistoryDigest(base: 1, hash: 8))),
            // It lags, or has compacted elsewhere.
            (report(9, 4), nil), (report(10, 5, hash: 8, base: 2), nil),
            // One of the two has left out an entry.
            (report(10, 4), .fewerRevisions), (report(10, 6, hash: 7), .moreRevisions),
        ]
        for (other, expected) in cases { #expect(own.testimony(of: other) == expected, "\(other)") }
    }

    @Test func onlyAMajorityOfAllVotersWithOneHistoryOutvotes() {
        let (a, b) = (
            Testimony.other(HistoryDigest(base: 1, hash: 1)), Testimony.other(HistoryDigest(base: 1, hash: 2))
        )
        let cases: [(others: Int, isVoter: Bool, [Testimony], HistoryVerdict)] = [
            (2, true, [.same], .agreed), (2, true, [a, .same], .agreed), (2, true, [a, a], .outvoted),
            (2, true, [a], .undecided), (2, true, [a, b], .undecided), (2, true, [], .undecided),
            (1, true, [a], .undecided), (1, true, [.same], .agreed),
            (3, true, [a, a], .undecided), (3, true, [a, a, .same], .agreed),
            (4, true, [.same], .undecided), (4, true, [a, a, a, .same], .outvoted), (4, true, [a, a, b], .undecided),
            (1, false, [a], .outvoted), (3, false, [a, .same], .undecided), (3, false, [a, a, .same], .outvoted),
        ]
        for (others, isVoter, testimonies, expected) in cases {
            #expect(
                HistoryVerdict(testimonies, others: others, isVoter: isVoter) == expected, "\(others) \(testimonies)")
        }
    }
}
