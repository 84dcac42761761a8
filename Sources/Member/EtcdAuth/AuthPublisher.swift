import Synchronization

/// Keeps the tokens of logged-in clients. It is called as entries are applied, while other threads look tokens up.
package protocol TokenKeeper: Sendable {
    /// A login of `user` was applied: `token` is valid from `now` on, in milliseconds of the leases' clock.
    func assign(_ token: String, user: String, now: Int64)
    /// The tokens of `user` are no longer valid.
    func invalidate(user: String)
    /// No token is valid any more.
    func invalidateAll()
}

/// Holds the newest ``AuthState`` for all threads. The owner of the state machine replaces it as it applies entries.
package final class AuthPublisher: Sendable {
    private let enabled: Atomic<Bool>
    private let state: Mutex<AuthState>
    /// Where simple tokens are kept; nil with JSON Web Tokens or without a token provider, and in tests.
    package let tokens: (any TokenKeeper)?
    private let observer: (any AuthObserver)?

    /// A publisher of the empty state.
    package init(tokens: (any TokenKeeper)? = nil, observer: (any AuthObserver)? = nil) {
        self.tokens = tokens
        self.observer = observer
        enabled = Atomic(false)
        state = Mutex(.empty)
    }

    /// Whether permissions are checked. When they are not, this test is all that auth costs a call.
    package var isEnabled: Bool { enabled.load(ordering: .acquiring) }

    /// The newest state.
    package var latest: AuthState { state.withLock { $0 } }

    /// Shows `new` to all threads.
    package func publish(_ new: AuthState) {
        state.withLock { $0 = new }
        enabled.store(new.isEnabled, ordering: .releasing)
        observer?.published(new)
    }

    package func note(_ event: AuthEvent) { observer?.noted(event) }
}
