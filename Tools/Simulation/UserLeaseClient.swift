import EtcdAPI
import EtcdAuth
import EtcdMemberCore

/// A client that uses leases as one user or another. What a user may do with a lease depends on the keys that are attached to it.
final class UserLeaseClient: SimulatedClient {
    private var lease: Int64 = 0
    /// Each key is attached to a lease once, which ``LeaseInspector`` relies on.
    private var unattached: [String] = []

    override func begin() {
        afterPause(around: 80_000) { [self] in
            act(as: Login(user: random.pick(PermissionOperator.users)))
            if random.one(in: 20) { move() }
            begin()
        }
    }

    private func act(as login: Login) {
        guard !unattached.isEmpty else {
            lease = max(lease, Int64(number) * 1_000_000) + 1
            unattached = Array((0..<9).map { "p\($0)" }.shuffled(using: &random).prefix(3))
            return write(.leaseGrant, Requests.grant(lease, ttl: 2), as: .root)
        }
        let lease = lease
        switch random.below(12) {
        case 0, 1:
            let put = Requests.put(unattached.removeLast(), "\(lease)", lease: lease)
            write(.put, put, as: random.one(in: 2) ? .root : login)
        case 2: write(.leaseRevoke, Requests.revoke(lease), as: login)
        case 3..<6:
            ask("renew", login, needs: .write, of: lease) { process, _, answer in
                process.renew(lease, as: login) { answer($0.failure) }
            }
        case 6, 7:
            ask("attach keys to", login, needs: .write, of: lease, isForUsersOnly: false) { process, caller, answer in
                process.ask({ .checkAttaching(leases: [lease], caller: caller, $0) }, answer)
            }
        case 8, 9:
            ask("see the keys of", login, needs: .read, of: lease) { process, caller, answer in
                process.ask({ .timeToLive(lease: lease, keys: true, caller: caller, $0) }) { answer($0.failure) }
            }
        default:
            ask("list", login, needs: .read, of: nil) { process, caller, answer in
                process.ask({ .leases(caller: caller, $0) }) { answer($0.failure) }
            }
        }
    }

    /// The model judges these when they are committed.
    private func write(_ kind: RaftRequestView.Kind, _ request: [UInt8], as login: Login) {
        call { process, reply in
            process.propose(kind, request, as: login, reply: reply)
        } completion: { _ in
        }
    }

    /// Asks what needs `access` to the keys of a lease, or of all. The verdict must be the model's if the member was up to date when
    /// it was asked, and neither keys nor permissions have changed until its response.
    private func ask(
        _ action: String, _ login: Login, needs access: AuthState.Access, of lease: Int64?, isForUsersOnly: Bool = true,
        _ request: @escaping (MemberProcess, Caller, _ answer: @escaping (EtcdError?) -> Void) -> Void
    ) {
        call { [self] process, reply in
            guard let caller = process.caller(login) else { return reply(.success([])) }
            let (revision, permissions) = (process.publishedRevision, world.observer.permissions(on: process))
            request(process, caller) { [self] error in
                defer { reply(error.map { .failure($0) } ?? .success([])) }
                let model = world.observer.model
                guard error == nil || error == .permissionDenied, model.revision == revision,
                    model.permissions == permissions, permissions.isEnabled
                else { return }
                let keys = model.leases.filter { $0.key == lease ?? $0.key }.values.joined()
                let isAllowed =
                    (permissions.users[login.user] != nil || !isForUsersOnly)
                    && keys.allSatisfy { permissions.allows(caller, access, $0) }
                if !isAllowed { world.recorder.note(.leaseDenied, -number) }
                world.recorder.check(
                    isAllowed == (error == nil),
                    "m\(process.machine.number) \(isAllowed ? "does not let" : "lets") \(login.user) \(action) "
                        + "leases with \(keys.sorted())")
            }
        } completion: { _ in
        }
    }
}

extension Result {
    fileprivate var failure: Failure? {
        if case .failure(let error) = self { error } else { nil }
    }
}
