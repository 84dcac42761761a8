import EtcdAPI
import EtcdMemberCore
import EtcdWatch
import Testing

@testable import EtcdAuth
@testable import EtcdServer

/// Which watches go on when users or roles change, whatever order the watchers' thread hears of things in.
@Suite struct WatchAccessTests {
    private static let stream = WatchStreamID(1)

    /// bob, who has logged in by his password, may read `keys`.
    private static func state(_ revision: UInt64, reads keys: String, password: String = "h") -> AuthState {
        var bob = User(name: bytes("bob"), passwordHash: bytes(password), hasNoPassword: false)
        bob.roles = [bytes("r")]
        var role = Role(name: bytes("r"))
        role.permissions = keys.utf8.map { Permission(.read, key: [$0]) }
        return AuthState(isEnabled: true, revision: revision, users: [bob.name: bob], roles: [role.name: role])
    }

    private static func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

    /// What the thread is told, in order.
    enum Step {
        /// A watch of a key that this state allowed.
        case watch(String, AuthState)
        case change(AuthState)
    }

    private static let old = state(5, reads: "ab")
    private static let bob = Authority.Holder(user: "bob", passwordHash: bytes("h"))

    @Test(
        arguments: [
            ("nothing that concerns bob", [.watch("a", old), .change(state(6, reads: "ab"))], 1, nil),
            ("one of two keys", [.watch("a", old), .watch("b", old), .change(state(6, reads: "b"))], 1, nil),
            ("the only key", [.watch("a", old), .change(state(6, reads: "b"))], 0, .permissionDenied),
            ("the password", [.watch("a", old), .change(state(6, reads: "ab", password: "i"))], 0, .invalidAuthToken),
            (
                "the key, before the watch is heard of", [.change(state(6, reads: "b")), .watch("a", old)], 0,
                .permissionDenied
            ),
            // The state that allowed it is on its way.
            (
                "nothing, by a state that is older than the watch", [.change(state(4, reads: "")), .watch("a", old)], 1,
                nil
            ),
        ] as [(String, [Step], Int, EtcdError?)])
    func whatIsTakenAway(_ what: String, _ steps: [Step], _ left: Int, _ end: EtcdError?) {
        let loop = WatchLoop(WatchOptions(clusterID: 1, memberID: 2), currentRevision: 1, now: 0)
        loop.take(.open(Self.stream))
        for step in steps {
            switch step {
            case .watch(let key, let state):
                let claim = WatchAccess.Claim(holder: Self.bob, state: state)
                loop.take(.create(Self.stream, WatchCreate(key: Self.bytes(key)), claim))
            case .change(let state): loop.take(.access(state))
            }
        }
        let orders = loop.turn { preconditionFailure("\(what): nobody lags") }
        #expect(orders.ended.map(\.reason) == (end.map { [$0] } ?? []), "\(what)")
        #expect(loop.watcherCount == left, "\(what)")
    }
}
