internal import EtcdMessages
internal import EtcdRPCClient
internal import NIOCore

/// Decides whether a call that failed is made again: a read if the member or the way to it failed, a write only if no member can
/// have begun with it.
struct RetryPlan {
    /// What to do next.
    enum Step: Equatable {
        /// Tell the caller.
        case fail
        /// Ask the next endpoint after this pause, perhaps with a new token.
        case again(after: TimeAmount, renewingToken: Bool = false)
    }

    /// The attempts that a call has, as in etcd's client.
    static let attempts = 100
    /// The pause of etcd's client.
    static let pause = TimeAmount.milliseconds(25)
    /// The pause of a call that nobody has taken in all its attempts. Only its timeout ends it.
    static let longPause = TimeAmount.milliseconds(500)
    /// So many new tokens may expire on their way. After that, they will not get better.
    static let tokens = 10

    /// Whether the call does no harm if it is carried out twice.
    let isRepeatable: Bool
    private let canRenewToken: Bool
    private let requiresLeader: Bool
    private let attempts: Int
    private var attempt = 0
    private var refusedTokens = 0
    private var leaderless = 0
    /// Whether any attempt may have been carried out, or may still be.
    private(set) var mayHaveHappened = false

    init(isRepeatable: Bool, canRenewToken: Bool, requiresLeader: Bool = false, attempts: Int = Self.attempts) {
        self.isRepeatable = isRepeatable
        self.canRenewToken = canRenewToken
        self.requiresLeader = requiresLeader
        self.attempts = attempts
    }

    /// An attempt is left without its answer.
    mutating func abandoned() { mayHaveHappened = true }

    /// The step after `outcome`, with `endpoints` to choose from.
    mutating func next(after outcome: CallOutcome, _ ending: RemoteCall.Ending = .status, endpoints: Int) -> Step {
        attempt += 1
        // One pause a round over a quorum of the endpoints: the next one may well answer.
        let pause = attempt % (endpoints / 2 + 1) == 0 ? Self.pause : .zero
        guard case .failed(let failure) = outcome else {
            return .again(after: attempt < attempts ? pause : Self.longPause)
        }
        let error = failure.withKnownCode
        if ending != .status || !Self.isWithoutEffect(error) { mayHaveHappened = true }
        guard attempt < attempts else { return .fail }
        if error.isAboutToken {
            // Users or roles have changed while it was on its way, which also happens to those who have no token.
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

    /// Whether a member that says this has changed nothing, and will not.
    private static func isWithoutEffect(_ error: EtcdMessages.EtcdError) -> Bool {
        switch error.code {
        case .invalidArgument, .notFound, .alreadyExists, .permissionDenied, .failedPrecondition, .outOfRange,
            .unimplemented, .unauthenticated:
            true
        // Not so for a full store: the write that passes the quota is refused and carried out.
        default:
            [.noLeader, .notSupportedForLearner, .tooManyRequests].contains(where: error.is)
                || error.message.hasPrefix("grpc: received message larger than max")
        }
    }
}
