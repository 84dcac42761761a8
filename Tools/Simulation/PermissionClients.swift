import EtcdAPI
import EtcdAuth
import FoundationEssentials
import SwiftProtobuf

/// As whom a client asks.
struct Login {
    var user: String
    /// The revision of users and roles at which it logged in, which a JSON Web Token names. Nil for a simple token, which
    /// stands for its user as that is now.
    var revision: UInt64?

    /// Most clients; where permissions are not checked, nobody in particular.
    static let root = Login(user: "root")
}

/// The person who adds users and roles, changes them, and has permissions checked or not, while others read and write.
final class PermissionOperator: SimulatedClient {
    static let users = ["ann", "bob", "cid"]
    private static let roles = ["reader", "writer"]
    /// Each begins at another key, since etcd keeps two of one key in no order that matters.
    private static let ranges = [("p0", ""), ("p1", "p4"), ("p2", ""), ("p3", "p6"), ("p5", "q"), ("p7", "")]

    private var count = 0
    /// What comes first, so that there is something to change.
    private lazy var beginning: [(RaftRequestView.Kind, any Message)] = {
        var steps = (["root"] + Self.users).map { addUser($0) }
        steps.append(grant("root", to: "root"))
        steps += Self.roles.map { (.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with(\.name, $0)) }
        steps += Self.roles.flatMap { role in (0..<2).map { _ in permit(role) } }
        steps += Self.users.map { grant(random.pick(Self.roles), to: $0) }
        steps.append((.authEnable, Etcdserverpb_AuthEnableRequest()))
        return steps.reversed()
    }()

    override func begin() {
        afterPause(around: beginning.isEmpty ? 150_000 : 5_000) { [self] in
            let (kind, request) = beginning.popLast() ?? draw()
            ask(kind, request)
        }
    }

    private func ask(_ kind: RaftRequestView.Kind, _ request: any Message) {
        guard let bytes: [UInt8] = try? request.serializedBytes() else { return }
        call { process, reply in
            process.propose(kind, bytes, reply: reply)
        } completion: { [self] outcome in
            switch outcome {
            case .success: world.recorder.note(.permissionsChanged, -number, 0, 0, 0, "\(kind)")
            default: move()
            }
            begin()
        }
    }

    private func draw() -> (RaftRequestView.Kind, any Message) {
        let (user, role) = (random.pick(Self.users), random.pick(Self.roles))
        switch random.below(24) {
        case 0..<4: return permit(role)
        case 4..<7:
            let (key, end) = random.pick(Self.ranges)
            var request = Etcdserverpb_AuthRoleRevokePermissionRequest()
            (request.role, request.key, request.rangeEnd) = (role, Data(key.utf8), Data(end.utf8))
            return (.authRoleRevokePermission, request)
        case 7..<11: return grant(random.one(in: 8) ? "root" : role, to: user)
        case 11..<14:
            var request = Etcdserverpb_AuthUserRevokeRoleRequest()
            (request.name, request.role) = (user, random.one(in: 3) ? "root" : role)
            return (.authUserRevokeRole, request)
        case 14: return (.authUserDelete, Etcdserverpb_AuthUserDeleteRequest.with(\.name, user))
        case 15, 16: return addUser(user)
        case 17:
            count += 1
            var request = Etcdserverpb_AuthUserChangePasswordRequest()
            (request.name, request.hashedPassword) = (user, Data("\(count)".utf8).base64EncodedString())
            return (.authUserChangePassword, request)
        case 18: return (.authRoleDelete, Etcdserverpb_AuthRoleDeleteRequest.with(\.role, role))
        case 19, 20: return (.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with(\.name, role))
        case 21: return (.authDisable, Etcdserverpb_AuthDisableRequest())
        default: return (.authEnable, Etcdserverpb_AuthEnableRequest())
        }
    }

    private func addUser(_ name: String) -> (RaftRequestView.Kind, any Message) {
        count += 1
        var request = Etcdserverpb_AuthUserAddRequest()
        (request.name, request.hashedPassword) = (name, Data("\(count)".utf8).base64EncodedString())
        return (.authUserAdd, request)
    }

    private func grant(_ role: String, to user: String) -> (RaftRequestView.Kind, any Message) {
        var request = Etcdserverpb_AuthUserGrantRoleRequest()
        (request.user, request.role) = (user, role)
        return (.authUserGrantRole, request)
    }

    private func permit(_ role: String) -> (RaftRequestView.Kind, any Message) {
        let (key, end) = random.pick(Self.ranges)
        var request = Etcdserverpb_AuthRoleGrantPermissionRequest()
        request.name = role
        request.perm.permType = random.pick([.read, .write, .readwrite, .readwrite])
        (request.perm.key, request.perm.rangeEnd) = (Data(key.utf8), Data(end.utf8))
        return (.authRoleGrantPermission, request)
    }
}

extension Message {
    /// A message with one field set.
    fileprivate static func with<Value>(_ field: WritableKeyPath<Self, Value>, _ value: Value) -> Self {
        var message = Self()
        message[keyPath: field] = value
        return message
    }
}

/// A client that reads and writes as one user or another, whether it may or not.
final class UserClient: SimulatedClient {
    private var login = Login(user: PermissionOperator.users[0])
    private var count = 0

    override func begin() {
        afterPause(around: 40_000) { [self] in
            if random.one(in: 6) { logIn() }
            act()
            if random.one(in: 20) { move() }
            begin()
        }
    }

    private func logIn() {
        // Some tokens name the revision of their login, and are of no use after the next change.
        let revision = random.one(in: 3) ? world.observer.model.permissions.revision : nil
        login = Login(user: random.pick(PermissionOperator.users), revision: revision)
    }

    private func act() {
        count += 1
        let first = random.below(9)
        let (key, end) = ("p\(first)", random.one(in: 2) ? "" : "p\(first + 1 + random.below(9 - first))")
        var put = PutRequest(key: Array(key.utf8), value: Array("\(number)-\(count)".utf8))
        put.prevKV = random.one(in: 3)
        let range = RangeRequest(key: Array(key.utf8), rangeEnd: Array(end.utf8))
        switch random.below(10) {
        case 0..<3: write(.put, Requests.put(put))
        case 3: write(.deleteRange, Requests.delete(key, end: end))
        case 4:
            let comparison = Compare(key: put.key, target: .version, operand: .version(0))
            let txn = TxnRequest(compare: [comparison], success: [.put(put)], failure: [.range(range)])
            // Nested, it has a put beside it, so that an alarm refuses it under the rules of every version.
            let other = PutRequest(key: Array("p\((first + 1) % 9)".utf8), value: put.value)
            write(.txn, Requests.txn(random.one(in: 3) ? TxnRequest(success: [.put(other), .txn(txn)]) : txn))
        default: read(range)
        }
    }

    private func write(_ kind: RaftRequestView.Kind, _ request: [UInt8]) {
        let login = login
        call { process, reply in
            process.propose(kind, request, as: login, reply: reply)
        } completion: { [self] outcome in
            note(outcome)
        }
    }

    private func read(_ range: RangeRequest) {
        let (login, floor) = (login, world.newestRevision)
        var request = range
        request.serializable = random.one(in: 2)
        let asked = request
        call { process, reply in
            process.range(asked, as: login, reply: reply)
        } completion: { [self] outcome in
            note(outcome)
            guard case .success(let bytes) = outcome else { return }
            guard let response = try? Etcdserverpb_RangeResponse(serializedBytes: bytes) else {
                return world.recorder.violate("a response does not decode")
            }
            check(asked, response, floor: floor)
        }
    }

    private func note(_ outcome: Outcome) {
        switch outcome {
        case .failure(.permissionDenied), .failure(.authOldRevision): world.recorder.note(.denied, -number)
        default: break
        }
    }
}
