import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdAuthToken
import EtcdMVCC
import EtcdMemberCore
import EtcdRPC
import FoundationEssentials
import SwiftProtobuf

/// `etcdserverpb.Auth`.
///
/// Changes go through the log. Queries are served here, once this member has everything that was committed. That gives
/// the same result as a log entry for each query, and needs none; members of 3.4 do not know some of those entries.
final class AuthService: Sendable {
    private let batchers: RequestBatchers
    private let status: MemberStatus
    private let passwords: PasswordPool
    private let releases: PeerReleases
    private let requestLimit: Int
    private var authority: Authority { batchers.authority }

    init(
        batchers: RequestBatchers, status: MemberStatus, passwords: PasswordPool, releases: PeerReleases,
        requestLimit: Int
    ) {
        self.releases = releases
        self.batchers = batchers
        self.status = status
        self.passwords = passwords
        self.requestLimit = requestLimit
    }

    var methods: [String: Method] {
        [
            EtcdMethod.authEnable.path: change(.authEnable, Etcdserverpb_AuthEnableRequest.self),
            EtcdMethod.authDisable.path: change(.authDisable, Etcdserverpb_AuthDisableRequest.self),
            EtcdMethod.userAdd.path: .unary { [self] call, message in addUser(call, message) },
            EtcdMethod.userDelete.path: change(.authUserDelete, Etcdserverpb_AuthUserDeleteRequest.self),
            EtcdMethod.userChangePassword.path: .unary { [self] call, message in changePassword(call, message) },
            EtcdMethod.userGrantRole.path: change(.authUserGrantRole, Etcdserverpb_AuthUserGrantRoleRequest.self),
            EtcdMethod.userRevokeRole.path: change(.authUserRevokeRole, Etcdserverpb_AuthUserRevokeRoleRequest.self),
            EtcdMethod.roleAdd.path: change(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.self) { request in
                try AuthStore.checkLength(of: request.name.utf8)
            },
            EtcdMethod.roleDelete.path: change(.authRoleDelete, Etcdserverpb_AuthRoleDeleteRequest.self),
            EtcdMethod.roleGrantPermission.path: .unary { [self] call, message in grantPermission(call, message) },
            EtcdMethod.roleRevokePermission.path: change(
                .authRoleRevokePermission, Etcdserverpb_AuthRoleRevokePermissionRequest.self),
            EtcdMethod.authStatus.path: question(Etcdserverpb_AuthStatusRequest.self) { _, _, state, header in
                try AuthAnswers.status(state, header)
            },
            EtcdMethod.userGet.path: question(Etcdserverpb_AuthUserGetRequest.self) { request, caller, state, header in
                if !request.name.utf8.elementsEqual(caller.user.utf8) { try state.requireRoot(caller) }
                return try AuthAnswers.user(request.name, state, header)
            },
            EtcdMethod.userList.path: question(Etcdserverpb_AuthUserListRequest.self) { _, caller, state, header in
                try state.requireRoot(caller)
                return try AuthAnswers.users(state, header)
            },
            EtcdMethod.roleGet.path: question(Etcdserverpb_AuthRoleGetRequest.self) { request, caller, state, header in
                if !state.hasRole(caller, request.role) { try state.requireRoot(caller) }
                return try AuthAnswers.role(request.role, state, header)
            },
            EtcdMethod.roleList.path: question(Etcdserverpb_AuthRoleListRequest.self) { _, caller, state, header in
                try state.requireRoot(caller)
                return try AuthAnswers.roles(state, header)
            },
            EtcdMethod.authenticate.path: .unary { [self] call, message in authenticate(call, message) },
        ]
    }

    // MARK: Changes

    private func change<Request: SwiftProtobuf.Message>(
        _ kind: RaftRequestView.Kind, _ type: Request.Type,
        _ check: @escaping @Sendable (Request) throws -> Void = { _ in }
    ) -> Method {
        .unary { [self] call, message in
            call.answering {
                let request = try Request(request: message)
                try check(request)
                try propose(kind, request, call)
            }
        }
    }

    private func propose(
        _ kind: RaftRequestView.Kind, _ request: some SwiftProtobuf.Message, _ call: UnaryCall
    ) throws {
        try batchers.propose(
            kind, EncodedRequest(request), cost: 0, call, limit: requestLimit, status: status)
    }

    /// For proposals after the turn in which the call came. Nothing else would send them on, so this does it at once.
    private func proposeLater(
        _ kind: RaftRequestView.Kind, _ request: some SwiftProtobuf.Message, _ call: UnaryCall
    ) {
        call.answering {
            try propose(kind, request, call)
            batchers[call.eventLoop].flush()
        }
    }

    private func grantPermission(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_AuthRoleGrantPermissionRequest(request: message)
            // Neither mistake may get into the log: members of 3.4 crash on a missing permission, and members disagree
            // about an invalid one.
            guard request.hasPerm else { throw EtcdError.permissionNotGiven }
            guard Permission(request.perm).isValid else { throw EtcdError.invalidAuthManagement }
            try propose(.authRoleGrantPermission, request, call)
        }
    }

    private func addUser(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            var request = try Etcdserverpb_AuthUserAddRequest(request: message)
            try AuthStore.checkLength(of: request.name.utf8)
            // A hash from the client could be one that is cheap to check.
            request.hashedPassword = ""
            if request.options.noPassword {
                request.password = ""
                try propose(.authUserAdd, request, call)
                return
            }
            let asked = request
            passwords.hash(request.password, for: call) { [self] hash in
                withHash(hash, call) { hash in
                    var request = asked
                    request.hashedPassword = hash
                    request.password = passwordInLog(asked.password)
                    proposeLater(.authUserAdd, request, call)
                }
            }
        }
    }

    private func changePassword(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            var request = try Etcdserverpb_AuthUserChangePasswordRequest(request: message)
            let needsPassword = passwordForm == .hashAndPassword
            if request.password.isEmpty && !request.hashedPassword.isEmpty {
                // As in etcd, the caller's own hash counts if no password comes with it.
                guard !needsPassword else {
                    throw EtcdError(
                        .failedPrecondition, "etcdserver: etcd 3.4 takes no hashedPassword; give the password")
                }
                request.password = passwordInLog("")
                return try propose(.authUserChangePassword, request, call)
            }
            if request.password.isEmpty && !needsPassword { return try propose(.authUserChangePassword, request, call) }
            let asked = request
            passwords.hash(request.password, for: call) { [self] hash in
                withHash(hash, call) { hash in
                    var request = asked
                    request.hashedPassword = hash
                    request.password = passwordInLog(asked.password)
                    proposeLater(.authUserChangePassword, request, call)
                }
            }
        }
    }

    private var passwordForm: PasswordForm { PasswordForm(cluster: status.clusterVersion, others: releases.connected) }

    /// The password field of an entry that has the hash of `password`.
    private func passwordInLog(_ password: String) -> String {
        switch passwordForm {
        case .hash: return ""
        case .hashAndPassword: return password
        case .hashAndFiller:
            var generator = SystemRandomNumberGenerator()
            return SimpleTokens.prefix(using: &generator)
        }
    }

    private func withHash(_ hash: Result<[UInt8], EtcdError>, _ call: UnaryCall, _ body: (String) -> Void) {
        switch hash {
        case .success(let bytes): body(Data(bytes).base64EncodedString())
        case .failure(let error): call.fail(Status(error))
        }
    }

    // MARK: Queries

    private func question<Request: SwiftProtobuf.Message & Sendable>(
        _ type: Request.Type,
        _ answer: @escaping @Sendable (Request, Caller, AuthState, ResponseHeader) throws -> [UInt8]
    ) -> Method {
        .unary { [self] call, message in
            call.answering {
                let request = try Request(serializedBytes: message)
                batchers.readLinearizably(for: call) { [self] view in
                    call.answering {
                        // Without the read, a token that is unknown here may just be new.
                        let header = header(try view.get())
                        let caller = try authority.caller(of: call) ?? .nobody
                        call.respond(try answer(request, caller, authority.publisher.latest, header))
                    }
                }
            }
        }
    }

    private func header(_ view: StoreView) -> ResponseHeader {
        ResponseHeader(
            clusterID: status.clusterID, memberID: status.memberID, revision: view.currentRevision,
            raftTerm: status.term.load(ordering: .relaxed))
    }

    // MARK: Logins

    private func authenticate(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_AuthenticateRequest(serializedBytes: message)
            batchers.readLinearizably(for: call) { [self] view in
                switch view {
                case .success(let view): logIn(call, request, header(view))
                case .failure(let error): call.fail(Status(error))
                }
            }
        }
    }

    /// Checks the password and issues a token for the auth revision at which it was right. Starts again if users or
    /// roles have changed during the check, for as long as the caller waits.
    private func logIn(_ call: UnaryCall, _ request: Etcdserverpb_AuthenticateRequest, _ header: ResponseHeader) {
        let state = authority.publisher.latest
        @Sendable func refuse(_ error: EtcdError, hasPassword: Bool = false) {
            authority.log.refusedLogin(request.name, error, hasPassword: hasPassword)
            call.fail(Status(error))
        }
        guard state.isEnabled else { return refuse(.authNotEnabled) }
        guard let user = state.user(request.name) else { return refuse(.authFailed) }
        if user.hasNoPassword { return refuse(.passwordForPasswordlessUser) }
        passwords.verify(request.password, of: user, for: call) { [self] result in
            switch result {
            case .failure(let error): call.fail(Status(error))
            case .success(false): refuse(.authFailed, hasPassword: true)
            case .success(true):
                issueToken(call, Caller(user: request.name, revision: state.revision), header) { [self] in
                    if !call.isCancelled { logIn(call, request, header) }
                }
            }
        }
    }

    private func issueToken(
        _ call: UnaryCall, _ caller: Caller, _ header: ResponseHeader, again: @escaping @Sendable () -> Void
    ) {
        switch authority.provider {
        case .none: call.fail(Status(.authFailed))
        case .simple: proposeToken(call, caller, again: again)
        case .web(let tokens):
            passwords.submit(on: call.eventLoop) { [self] (result: Result<String, EtcdError>) in
                call.answering {
                    let token = try result.get()
                    if authority.revision != caller.revision { return again() }
                    call.respond(try AuthAnswers.token(token, header))
                }
            } _: {
                do {
                    return .success(try tokens.token(for: caller, now: Int64(Clock.unixMilliseconds / 1_000)))
                } catch {
                    return .failure(EtcdError(.unknown, "\(error)"))
                }
            }
        }
    }

    /// Makes a token known to all members. The entry names the user and the token's random part, and no password.
    private func proposeToken(_ call: UnaryCall, _ caller: Caller, again: @escaping @Sendable () -> Void) {
        var generator = SystemRandomNumberGenerator()
        var request = Etcdserverpb_InternalAuthenticateRequest()
        request.name = caller.user
        request.simpleToken = SimpleTokens.prefix(using: &generator)
        call.answering {
            try batchers.propose(
                .authenticate, EncodedRequest(request), cost: 0, call, limit: requestLimit, status: status
            ) { [self] reply in
                switch reply {
                case .success where authority.revision != caller.revision: again()
                case .success(let message): call.respond(message)
                case .failure(let error): call.fail(Status(error))
                }
            }
            batchers[call.eventLoop].flush()
        }
    }
}
