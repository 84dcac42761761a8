import Crypto
import EtcdAPI
import EtcdAuth
import EtcdBudget
import EtcdMachine
import EtcdPassword
import EtcdRPC
import NIOCore
import NIOPosix
import Synchronization

/// Hashes and checks passwords on threads of its own, because bcrypt is slow by design: neither an event loop nor the
/// member's thread ever waits for it.
///
/// Few passwords are with those threads at a time. The others wait, and their connections take turns, so that a flood of
/// logins delays little but itself. Passwords whose
/// clients have gone are skipped. A correct password is remembered as a keyed digest while the user's hash stays the
/// same, so that thousands of clients of one user that reconnect at once do not each cost a full hash.
final class PasswordPool: Sendable {
    /// The number of threads that hash. They have the priority of all others, or logins would time out on a busy machine.
    private static let threads = ThreadCounts.ofProcess.processors
    /// The number of users whose password is remembered.
    private static let rememberedLimit = 10_000

    private let hashing = JobQueue("etcd-passwords", threads: PasswordPool.threads)
    /// For signing tokens, which must not wait behind hashes.
    private let signing = JobQueue("etcd-tokens", threads: 1)
    private let cost: Int
    /// Counts passwords, not bytes. One connection gets half of it, which keeps the threads busy.
    private let places: SharedBudget
    private let key = SymmetricKey(size: .bits256)
    private let remembered = Mutex<[String: [UInt8]]>([:])

    init(cost: Int, policy: LoadPolicy) {
        places = SharedBudget(limit: 2 * Self.threads, rule: .busyThreads, policy)
        self.cost = Bcrypt.costs.contains(cost) ? cost : Bcrypt.defaultCost
    }

    func shutDown() async {
        await hashing.stop()
        await signing.stop()
    }

    /// Calls `body` with the hash of `password`. This must be called on the event loop of `call`, and so is `body`.
    func hash(
        _ password: String, for call: UnaryCall,
        _ body: @escaping @Sendable (Result<[UInt8], EtcdError>) -> Void
    ) {
        call.wait(for: 1, of: places) { [self] place in hash(password, for: call, place, body) }
    }

    private func hash(
        _ password: String, for call: UnaryCall, _ place: SharedBudget.Claim,
        _ body: @escaping @Sendable (Result<[UInt8], EtcdError>) -> Void
    ) {
        let cost = self.cost
        enqueue(for: call, place, body) {
            var generator = SystemRandomNumberGenerator()
            let salt = (0..<Bcrypt.saltLength).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
            do throws(Bcrypt.Failure) {
                return .success(try Bcrypt.hash(Array(password.utf8), cost: cost, salt: salt))
            } catch {
                return .failure(EtcdError(.unknown, "\(error)"))
            }
        }
    }

    /// Calls `body` with whether `password` is that of `user`. This must be called on the event loop of `call`, and so
    /// is `body`.
    func verify(
        _ password: String, of user: User, for call: UnaryCall,
        _ body: @escaping @Sendable (Result<Bool, EtcdError>) -> Void
    ) {
        let name = String(decoding: user.name, as: UTF8.self)
        let digest = Array(HMAC<SHA256>.authenticationCode(for: user.passwordHash + Array(password.utf8), using: key))
        if remembered.withLock({ $0[name] == digest }) { return body(.success(true)) }
        let remember = { @Sendable [self] (result: Result<Bool, EtcdError>) in
            if case .success(true) = result {
                remembered.withLock { remembered in
                    if remembered.count >= Self.rememberedLimit { remembered.removeAll() }
                    remembered[name] = digest
                }
            }
            body(result)
        }
        call.wait(for: 1, of: places) { [self] place in
            // Another client of the user may have been checked meanwhile.
            if remembered.withLock({ $0[name] == digest }) { return body(.success(true)) }
            enqueue(for: call, place, remember) {
                .success(Bcrypt.verify(Array(password.utf8), against: user.passwordHash))
            }
        }
    }

    /// Runs `work` on the threads that hash, and then `body` on the event loop of `call`.
    private func enqueue<Value: Sendable>(
        for call: UnaryCall, _ place: SharedBudget.Claim,
        _ body: @escaping @Sendable (Result<Value, EtcdError>) -> Void,
        _ work: @escaping @Sendable () -> Result<Value, EtcdError>
    ) {
        let eventLoop = call.eventLoop
        let departure = Departure(of: call)
        hashing.submit { isStopped in
            let result = isStopped || departure.isSo ? .failure(.stopped) : work()
            eventLoop.execute { withExtendedLifetime(place) { body(result) } }
        }
    }

    /// Runs `work` on the thread that signs tokens.
    func perform(_ work: @escaping @Sendable () -> Void) {
        signing.submit { isStopped in if !isStopped { work() } }
    }

    /// Runs `work`, which may take long, and then `body` on `eventLoop`.
    func submit<Value: Sendable>(
        on eventLoop: any EventLoop, _ body: @escaping @Sendable (Result<Value, EtcdError>) -> Void,
        _ work: @escaping @Sendable () -> Result<Value, EtcdError>
    ) {
        signing.submit { isStopped in
            let result = isStopped ? .failure(.stopped) : work()
            eventLoop.execute { body(result) }
        }
    }
}
