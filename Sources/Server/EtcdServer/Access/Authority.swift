import EtcdAPI
import EtcdAuth
import EtcdAuthToken
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdRPC
import NIOCore
import Synchronization

/// The credentials of a call: its metadata, and the common name in the certificate of its connection.
protocol Identifiable: Sendable {
    var metadata: Metadata { get }
    var peerIdentity: String? { get }
    var shownIdentity: String? { get }
    var eventLoop: any EventLoop { get }
    /// Whether the client is known to be still waiting.
    var isAwaited: Bool { get }
}

extension UnaryCall: Identifiable {
    var isAwaited: Bool { !isCancelled }
}

extension StreamCall: Identifiable {
    var isAwaited: Bool { !isCancelled }
}

extension HTTPCall: Identifiable {
    /// A plain request does not learn that its client has gone.
    var isAwaited: Bool { false }
    /// The fields that name a user.
    var metadata: Metadata {
        var metadata = Metadata()
        for name in ["token", "authorization"] {
            if let value = request.header(name) { metadata.add(name, value) }
        }
        return metadata
    }
    var peerIdentity: String? { request.peerIdentity }
    var shownIdentity: String? { request.peerIdentity }
}

/// Identifies callers and checks their permissions, for the services and for the guard before them. Any thread may use
/// it.
///
/// While auth is disabled, a check costs one atomic load.
final class Authority: Sendable {
    /// How the member resolves a token to its user.
    enum Provider: Sendable {
        case none
        case simple(SimpleTokens)
        case web(WebTokens)
    }

    let publisher: AuthPublisher
    let provider: Provider
    let log: AuthLog
    private let status: MemberStatus
    /// Whether the name in a client's certificate counts as its user.
    private let trustsCertificates: Bool

    init(provider: Provider, trustsCertificates: Bool, status: MemberStatus, log: AuthLog) {
        self.provider = provider
        self.log = log
        self.trustsCertificates = trustsCertificates
        self.status = status
        if case .simple(let tokens) = provider {
            publisher = AuthPublisher(tokens: tokens, observer: log)
        } else {
            publisher = AuthPublisher(observer: log)
        }
    }

    /// Whether permissions are checked at all.
    var isEnabled: Bool { publisher.isEnabled }

    var knowsLeader: Bool { status.leader.load(ordering: .relaxed) != 0 }

    /// The auth revision as of the last applied entry.
    var revision: UInt64 { publisher.latest.revision }

    // MARK: Callers

    /// The caller of `call`; nil when it has not logged in, or when auth is disabled. Throws for an invalid token.
    ///
    /// - Parameter isLast: whether an error will be the client's response, and is therefore logged.
    func caller(of call: some Identifiable, isLast: Bool = true) throws(EtcdError) -> Caller? {
        guard isEnabled else { return nil }
        return try caller(of: call, in: publisher.latest, isLast: isLast)
    }

    /// The same for a call that Raft's thread checks, perhaps after a wait.
    func waitingCaller(of call: some Identifiable) throws(EtcdError) -> Caller? {
        guard isEnabled else { return nil }
        let state = publisher.latest
        guard var caller = try caller(of: call, in: state) else { return nil }
        caller.wasCurrent = caller.revision >= state.revision
        return caller
    }

    /// A number for the user of `call`, by which users take turns; 0 if it has none.
    func number(ofUserOf call: some Identifiable) -> UInt64 { Self.number(of: try? caller(of: call, isLast: false)) }

    static func number(of caller: Caller?) -> UInt64 {
        caller.map { UInt64(truncatingIfNeeded: $0.user.hashValue) } ?? 0
    }

    func revoker(_ caller: Caller) -> Caller { publisher.latest.revoker(caller) }

    /// The caller against `state`, which must be read before this call. Then a user that is removed and added again
    /// during the call, or gets another password, is not mistaken for the user that logged in.
    private func caller(
        of call: some Identifiable, in state: AuthState, isLast: Bool = true
    ) throws(EtcdError) -> Caller? {
        guard state.isEnabled else { return nil }
        if let token = Self.token(in: call.metadata) {
            do throws(EtcdError) {
                return try caller(holding: token, state)
            } catch {
                if isLast, error == .invalidAuthToken { log.refusedToken(token) }
                throw error
            }
        }
        guard trustsCertificates, let name = call.peerIdentity, !Self.isFromJSON(call.metadata) else { return nil }
        return Caller(user: name, revision: state.revision)
    }

    private func caller(holding token: String, _ state: AuthState) throws(EtcdError) -> Caller {
        switch provider {
        case .none: break
        case .simple(let tokens):
            if let user = tokens.user(of: token, now: Clock.milliseconds) {
                return Caller(user: user, revision: state.revision)
            }
        case .web(let tokens):
            guard let caller = tokens.caller(of: token, now: Int64(Clock.unixMilliseconds / 1_000)) else { break }
            // Such a token cannot be revoked, so it becomes invalid with the password for which it was issued. A token
            // without a revision was not issued for a password.
            let isOld = caller.revision < state.passwordRevision(of: caller.user)
            if isOld && caller.revision > 0 { throw .authOldRevision }
            return caller
        }
        throw .invalidAuthToken
    }

    // MARK: Long calls

    /// The caller of a long call, and the credential that identified it.
    struct Holder: Equatable, Sendable {
        var user: String
        /// The hash of the password that the user had then; nil when a certificate names the user.
        var passwordHash: [UInt8]?
    }

    /// The holder of `call`, nil when it has not logged in, once `check` has accepted its caller, and the state against
    /// which it was checked.
    func holder(
        of call: some Identifiable, _ check: (AuthState, Caller) throws(EtcdError) -> Void
    ) throws(EtcdError) -> (holder: Holder?, state: AuthState) {
        let state = publisher.latest
        guard state.isEnabled else { return (nil, state) }
        let caller = try caller(of: call, in: state)
        try check(state, caller ?? .nobody)
        guard let caller else { return (nil, state) }
        let hasToken = Self.token(in: call.metadata) != nil
        let hash = hasToken ? state.user(caller.user)?.passwordHash ?? [] : nil
        return (Holder(user: caller.user, passwordHash: hash), state)
    }

    /// `holder` as a caller in `state`. Throws when its credential has become invalid since.
    static func caller(_ holder: Holder?, in state: AuthState) throws(EtcdError) -> Caller {
        guard let holder else { return .nobody }
        if let hash = holder.passwordHash, state.user(holder.user)?.passwordHash != hash { throw .invalidAuthToken }
        return Caller(user: holder.user, revision: state.revision)
    }

    /// The token of a call; clients send it as `token`, JSON clients as `authorization`, with or without `Bearer`.
    static func token(in metadata: Metadata) -> String? {
        guard let text = metadata.first("token") ?? metadata.first("authorization") else { return nil }
        let prefix = "bearer "
        guard text.utf8.count > prefix.utf8.count, text.prefix(prefix.count).lowercased() == prefix else { return text }
        return String(text.dropFirst(prefix.count))
    }

    /// The JSON gateway is a client itself, and its certificate is not that of its users.
    private static func isFromJSON(_ metadata: Metadata) -> Bool { metadata.first("grpcgateway-accept") != nil }

    /// Whether the token of `call` comes from a log entry that this member has not applied yet, because the client has
    /// just logged in with another member.
    func isAhead(_ call: some Identifiable) -> Bool {
        guard isEnabled, let token = Self.token(in: call.metadata) else { return false }
        if case .web = provider {
            // A signed token needs no entry, but its user does.
            let state = publisher.latest
            guard let caller = try? caller(holding: token, state), caller.revision > state.revision else {
                return false
            }
            return state.user(caller.user)?.roles.isEmpty ?? true
        }
        guard case .simple(let tokens) = provider, let index = SimpleTokens.index(of: token) else { return false }
        // The order matters: a token is stored before its entry counts as applied.
        let applied = status.appliedIndex.load(ordering: .acquiring)
        // In most versions the index at the end of a token is the one before its entry's.
        return index >= applied && tokens.user(of: token, now: Clock.milliseconds) == nil
    }

    // MARK: Permissions

    /// Throws unless `check` accepts the caller of `call` now; `isLast` as in ``caller(of:isLast:)``.
    func permit(
        _ call: some Identifiable, isLast: Bool = true, _ check: (AuthState, Caller) throws(EtcdError) -> Void
    ) throws(EtcdError) {
        guard isEnabled else { return }
        let caller = try caller(of: call, isLast: isLast) ?? .nobody
        try check(publisher.latest, caller)
    }

    /// Who was permitted to read, and by which users and roles.
    struct ReadPermit: Sendable {
        fileprivate var user: String
        fileprivate var state: AuthState
    }

    /// Like ``permit(_:isLast:_:)``, before a read. Returns what to confirm when the read is done, or nil when nothing is checked.
    func permitReading(
        _ call: some Identifiable, _ check: (AuthState, Caller) throws(EtcdError) -> Void
    ) throws(EtcdError) -> ReadPermit? {
        guard isEnabled else { return nil }
        let state = publisher.latest
        let caller = try caller(of: call, in: state) ?? .nobody
        try check(state, caller)
        guard caller.revision != 0 else { return nil }
        // As in etcd, also for a signed token of a later revision.
        guard caller.revision == state.revision else { throw .authOldRevision }
        return ReadPermit(user: caller.user, state: state)
    }

    /// Refuses a read whose user has since lost its password or its permission. A read may have waited for long, so other changes of
    /// users and roles must not fail it. One that began without auth is refused if that has been enabled since.
    func confirm(_ permit: ReadPermit?, _ check: (Authorisation) throws(EtcdError) -> Void) throws(EtcdError) {
        guard isEnabled, permit?.state.revision != revision else { return }
        let state = publisher.latest
        guard let permit else {
            guard !state.isEnabled || (try? check(.keys(state, .nobody))) != nil else { throw .authOldRevision }
            return
        }
        guard state.user(permit.user)?.passwordHash == permit.state.user(permit.user)?.passwordHash,
            (try? check(.keys(state, Caller(user: permit.user, revision: state.revision)))) != nil
        else { throw .authOldRevision }
    }
}

extension Authorisation {
    /// Checks without the keys of leases, for where those are not known. They are checked when the request is applied.
    static func keys(_ state: AuthState, _ caller: Caller) -> Authorisation {
        Authorisation(state, caller: caller) { _ in [] }
    }
}
