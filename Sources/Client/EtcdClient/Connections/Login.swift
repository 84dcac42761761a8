internal import EtcdMessages
internal import EtcdWireFormat
internal import NIOCore

/// Holds the token that a client's calls carry, and renews it.
final class Login {
    private enum State: Equatable {
        case missing
        case underWay
        /// Empty if calls need no token.
        case known(String)
    }

    /// The timeout of one attempt, unless that of calls is longer. Checking a password takes a tenth of a second.
    private static let attemptTimeout = Duration.seconds(5)
    /// The longest backoff, so that a recovered cluster is noticed soon.
    private static let maximumPause = TimeAmount.milliseconds(500)

    private unowned let engine: Engine
    private var state: State
    private var backoff = Backoff(longest: maximumPause)
    private var lastFetch = NIODeadline.distantPast
    /// Counts the tokens, so that a late rejection of an old one triggers no login.
    private(set) var generation = 0
    /// Why the last attempt failed, if another one may succeed.
    private(set) var failure: EtcdError?

    init(engine: Engine) {
        self.engine = engine
        let settings = engine.configuration
        state = settings.token.map { .known($0) } ?? (settings.canRenewToken ? .missing : .known(""))
    }

    /// The metadata for every call.
    var metadata: [(String, String)] {
        if case .known(let token) = state, !token.isEmpty { [("token", token)] } else { [] }
    }

    /// Whether calls can start. If not, it starts logging in.
    func isDone() -> Bool {
        if case .known = state { return true }
        guard state == .missing else { return false }
        state = .underWay
        fetch(ended)
        return false
    }

    /// A member has rejected the token of `generation`.
    func expire(_ generation: Int) {
        guard generation == self.generation, case .known = state, engine.configuration.canRenewToken else { return }
        state = .missing
    }

    /// A call with the token of `generation` has timed out. After a restore, etcd hangs on a token that is ahead of its
    /// log, so another is fetched while this one stays in use.
    func suspect(_ generation: Int) {
        guard generation == self.generation, !metadata.isEmpty, engine.configuration.canRenewToken,
            engine.surroundings.now - lastFetch >= TimeAmount(Self.attemptTimeout)
        else { return }
        fetch { [self] result in
            guard case .success(let token) = result, generation == self.generation, case .known = state else { return }
            use(token)
            engine.suspectedTokenReplaced()
        }
    }

    private func fetch(_ done: @escaping (Result<String, any Error>) -> Void) {
        lastFetch = engine.surroundings.now
        let settings = engine.configuration
        let limit = max(settings.timeout ?? .zero, Self.attemptTimeout)
        if let source = settings.tokenSource {
            // It is called back on the engine's thread.
            nonisolated(unsafe) let done = done
            engine.spawn { [engine] in
                let result: Result<String, any Error>
                do { result = .success(try await withTimeout(limit, clockOf: engine, source)) } catch {
                    result = .failure(error)
                }
                engine.post(.run { done(result) })
            }
        } else if let credentials = settings.credentials {
            var request = WireWriter()
            request.string(1, credentials.user)
            request.string(2, credentials.password)
            let plan = RetryPlan(isRepeatable: true, canRenewToken: false)
            let call = Call(.authenticate, request.bytes, plan: plan, deadline: engine.deadline(limit), engine: engine)
            call.needsToken = false
            call.start { result in done(result.flatMap { reply in Result { try Self.token(in: reply) } }) }
        }
    }

    private func ended(_ result: Result<String, any Error>) {
        failure = nil
        switch result {
        case .success(let token): use(token)
        // Credentials are needed only once authentication is enabled.
        case .failure(EtcdError.authenticationNotEnabled): use("")
        case .failure(let error as EtcdError) where Etcd.isWorthRetrying(error):
            // The waiting calls have their own timeouts.
            failure = error
            engine.after(backoff.next(engine.surroundings)) { [self] in
                state = .missing
                engine.linksChanged()
            }
        case .failure(let error):
            state = .missing
            engine.loginRefused(error)
        }
    }

    private func use(_ token: String) {
        state = .known(token)
        generation += 1
        backoff.reset()
        engine.tokenChanged()
        engine.linksChanged()
    }

    private static func token(in reply: [UInt8]) throws -> String {
        try reply.read { bytes throws(WireError) in
            var reader = WireReader(bytes)
            var token = ""
            while let tag = try reader.next() {
                switch tag.field {
                case 2: token = String(decoding: try reader.bytes(tag), as: UTF8.self)
                default: try reader.skip(tag)
                }
            }
            return token
        }
    }
}
