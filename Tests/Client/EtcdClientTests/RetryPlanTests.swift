import EtcdMessages
import EtcdRPCClient
import NIOCore
import Testing

@testable import EtcdClient

private typealias Answer = EtcdMessages.EtcdError

@Suite struct RetryPlanTests {
    private static let lost = Answer(.unavailable, "the connection was lost")

    /// What follows the first failure of a read and of a write, and whether the write may have happened.
    @Test(
        arguments: [
            (.unprocessed(lost), .broken, "again, again, no"),
            (.failed(lost), .broken, "again, fail, maybe"),
            (.failed(Answer(.internal, "RST_STREAM")), .broken, "again, fail, maybe"),
            (.failed(Answer(.unavailable, "502")), .http, "again, fail, maybe"),
            (.failed(Answer(.unimplemented, "404")), .http, "fail, fail, maybe"),
            (.failed(.leaderChanged), .status, "again, fail, maybe"),
            (.failed(Answer(.unknown, Answer.timeout.message)), .status, "again, fail, maybe"),
            (.failed(.deadlineExceeded), .status, "again, fail, maybe"),
            (.failed(.noLeader), .status, "again, fail, no"),
            (.failed(.notSupportedForLearner), .status, "again, again, no"),
            (.failed(Answer(.unavailable, Answer.notSupportedForLearner.message)), .status, "again, again, no"),
            (.failed(.compacted), .status, "fail, fail, no"),
            (.failed(.permissionDenied), .status, "fail, fail, no"),
            (.failed(.tooManyRequests), .status, "fail, fail, no"),
            (.failed(.noSpace), .status, "fail, fail, maybe"),
            (.failed(.invalidAuthToken), .status, "token, token, no"),
            (.failed(.authOldRevision), .status, "token, token, no"),
        ] as [(CallOutcome, RemoteCall.Ending, String)])
    func readsAreRepeatedAndWritesOnlyIfNobodyBegan(_ outcome: CallOutcome, _ ending: RemoteCall.Ending, _ said: String)
    {
        var plans = [true, false].map { RetryPlan(isRepeatable: $0, canRenewToken: true) }
        let steps = plans.indices.map { place in
            switch plans[place].next(after: outcome, ending, endpoints: 3) {
            case .fail: "fail"
            case .again(_, let isRenewing): isRenewing ? "token" : "again"
            }
        }
        #expect((steps + [plans[1].mayHaveHappened ? "maybe" : "no"]).joined(separator: ", ") == said)
    }

    @Test func onePauseComesWithEachRoundOverAQuorum() {
        var plan = RetryPlan(isRepeatable: true, canRenewToken: false)
        let pauses = (1...9).map { _ in plan.next(after: .failed(.noLeader), endpoints: 5) != .again(after: .zero) }
        #expect(pauses == [false, false, true, false, false, true, false, false, true])
    }

    @Test(
        arguments: [
            (.timeout, true, RetryPlan.attempts - 1), (.invalidAuthToken, true, RetryPlan.tokens),
            (.invalidAuthToken, false, 0), (.authOldRevision, false, RetryPlan.attempts - 1), (.noLeader, false, 2),
        ] as [(EtcdMessages.EtcdError, Bool, Int)])
    func everyRetryEnds(error: EtcdMessages.EtcdError, canRenewToken: Bool, retries: Int) {
        var plan = RetryPlan(isRepeatable: true, canRenewToken: canRenewToken, requiresLeader: true)
        #expect((1...200).prefix { _ in plan.next(after: .failed(error), endpoints: 3) != .fail }.count == retries)
    }
}
