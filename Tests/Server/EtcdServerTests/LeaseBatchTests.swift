import EtcdConsensus
import EtcdPeerTransport
import Testing

@testable import EtcdServer

@Suite struct LeaseBatchTests {
    private let questions = [0, 1, -1, .max, .min].enumerated().map { (position, lease: Int64) in
        LeaseQuestion(position == 1 ? .timeToLive : .renewal, lease)
    }

    private var answers: [LeaseAnswer] {
        var report = LeaseReport()
        (report.remainingTTL, report.grantedTTL) = (0, 9)
        return [.renewed(ttl: 5), .report(report), .gone, .notPrimary, .timedOut]
    }

    @Test func questionsAndAnswersArriveAsTheyWere() throws {
        let read = try #require(LeaseBatch.questions(in: LeaseBatch.request(questions, clusterID: .max).body))
        #expect(read.clusterID == .max && read.questions == questions)
        let outcome = try #require(LeaseBatch.outcome(LeaseBatch.response(answers), of: questions))
        #expect("\(outcome)" == "\(ConsensusErrand.Outcome.leases(answers))")
    }

    @Test func aResponseThatIsCutAnywhereAnswersNothing() {
        var response = LeaseBatch.response(answers)
        while response.body.popLast() != nil { #expect(LeaseBatch.outcome(response, of: questions) == nil) }
    }
}
