internal import EtcdMessages
internal import EtcdRPCClient
internal import NIOCore

/// Decides whether a failed call is retried: a read if the member or the connection failed, a write only if no member
/// can have started it.
struct RetryPlan {
    /// What to do next.
    enum Step: Equatable {
        /// Report the error.
        case fail
        /// Try the next endpoint after this delay, perhaps with a new token.
        case again(after: TimeAmount, renewingToken: Bool = false)
    }

    /// The attempts per call, as in etcd's client.
    static let attempts = 100
    /// The retry delay of etcd's client.
    static let pause = TimeAmount.milliseconds(25)
    /// The delay once all attempts went unprocessed. Only the timeout ends such a call.
    static let longPause = TimeAmount.milliseconds(500)
    /// How many new tokens may be rejected before the call fails.
    static let tokens = 10

    /// Whether the call is idempotent.
    let isRepeatable: Bool
    private let canRenewToken: Bool
    private let requiresLeader: Bool
    private var attempt = 0
    private var refusedTokens = 0
    private var leaderless = 0
    /// Whether any attempt may have been applied, or may still be.
    private(set) var mayHaveHappened = false

    init(isRepeatable: Bool, canRenewToken: Bool, requiresLeader: Bool = false) {
        self.isRepeatable = isRepeatable
        self.canRenewToken = canRenewToken
        self.requiresLeader = requiresLeader
    }

    /// An attempt was abandoned without a response.
    mutating func abandoned() { mayHaveHappened = true }

    /// The step after `outcome`, with `endpoints` to choose from.
    mutating func next(after outcome: CallOutcome, _ ending: RemoteCall.Ending = .status, endpoints: Int) -> Step {
        attempt += 1
        // Pause once per round over a quorum of the endpoints: the next one may well respond.
        let pause = attempt % (endpoints / 2 + 1) == 0 ? Self.pause : .zero
        guard case .failed(let failure) = outcome else {
            return .again(after: attempt < Self.attempts ? pause : Self.longPause)
        }
        let error = failure.withKnownCode
        if ending != .status || !Self.isWithoutEffect(error) { mayHaveHappened = true }
        guard attempt < Self.attempts else { return .fail }
        if error.isAboutToken {
            // Users or roles changed while the call was in flight, which also affects calls without a token.
            if error.is(.authOldRevision) { return .again(after: pause, renewingToken: canRenewToken) }
            refusedTokens += 1
            guard canRenewToken, refusedTokens <= Self.tokens else { return .fail }
            return .again(after: refusedTokens == 1 ? .zero : Self.pause, renewingToken: true)
        }
        if error.is(.notSupportedForLearner) { return endpoints > 1 ? .again(after: pause) : .fail }
        if error.is(.noLeader), requiresLeader {
            leaderless += 1
            return leaderless < endpoints ? .again(after: .zero) : .fail
        }
        let isTransient = ending == .broken || [.unavailable, .deadlineExceeded, .cancelled].contains(error.code)
        return isRepeatable && isTransient ? .again(after: pause) : .fail
    }

    /// Whether this error means that the request was not applied and will not be.
    private static func isWithoutEffect(_ error: EtcdMessages.EtcdError) -> Bool {
        switch error.code {
        case .invalidArgument, .notFound, .alreadyExists, .permissionDenied, .failedPrecondition, .outOfRange,
            .unimplemented, .unauthenticated:
            true
        // Not so for a full store: the write that exceeds the quota returns an error but is applied.
        default:
            [.noLeader, .notSupportedForLearner, .tooManyRequests].contains(where: error.is)
                || error.message.hasPrefix("grpc: received message larger than max")
        }
    }
}
