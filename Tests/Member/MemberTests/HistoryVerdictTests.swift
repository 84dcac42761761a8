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
            (report(10, 4), .otherRevision(4, index: 10)), (report(10, 6, hash: 7), .otherRevision(6, index: 10)),
        ]
        for (other, expected) in cases { #expect(own.testimony(of: other) == expected, "\(other)") }
    }

    @Test func membersThatDifferFromEachOtherOutvoteNobody() {
        let own = report(10, 5, hash: 7)
        let cases: [([HistoryReport], HistoryVerdict)] = [
            ([report(10, 6, hash: 7), report(10, 6, hash: 7)], .outvoted),
            ([report(14, 4), report(11, 3)], .outvoted),
            ([report(10, 6, hash: 7), report(10, 7, hash: 7)], .undecided),
            ([report(10, 4), report(10, 3)], .undecided), ([report(10, 4), report(10, 6, hash: 7)], .undecided),
            ([report(10, 4), report(11, 3)], .undecided), ([report(11, 4), report(10, 2)], .undecided),
            ([report(10, 6, hash: 8), report(10, 6, hash: 9)], .undecided),
            ([report(10, .min), report(10, .max)], .undecided),
        ]
        for (others, expected) in cases {
            let testimonies = others.compactMap(own.testimony)
            #expect(HistoryVerdict(testimonies, others: 2, isVoter: true) == expected, "\(others)")
        }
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
