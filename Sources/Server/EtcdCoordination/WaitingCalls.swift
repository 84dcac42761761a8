import EtcdBudget
import EtcdRPC
import NIOCore
import SwiftProtobuf
import Synchronization

/// Carries out calls that may wait for a long time, each in a task of its own, and limits how many there are at a time.
package final class WaitingCalls: Sendable {
    /// Each waiting call has a task, a stream and a watch, some kilobytes together. This is one for each node of the largest clusters.
    package static let usualLimit = 131_072

    private let limit: Int
    private let policy: LoadPolicy
    private let count = Atomic<Int>(0)
    private let removals = Atomic<Int>(0)
    /// Of the calls that are still owed a response.
    private let tasks = Mutex<(last: Int, running: [Int: Task<Void, Never>])>((0, [:]))
    private let isUnderAuth: @Sendable () -> Bool

    package init(
        limit: Int = usualLimit, policy: LoadPolicy = LoadPolicy(),
        isUnderAuth: @escaping @Sendable () -> Bool = { false }
    ) {
        (self.limit, self.policy, self.isUnderAuth) = (limit, policy, isUnderAuth)
    }

    /// Answers `call` with what `body` makes of its request. The task is cancelled with the call, but it counts until
    /// `body` has ended.
    /// - Parameter waits: whether it waits for other clients. If not, it takes no place here, so that holders can
    ///   always let go; it counts as a request like any other.
    func run<Request: SwiftProtobuf.Message & Sendable, Response: SwiftProtobuf.Message>(
        _ call: UnaryCall, _ message: [UInt8], waits: Bool = false,
        _ body: @escaping @Sendable (Request, CoordinationCalls) async throws -> Response
    ) {
        let request: Request
        do {
            request = try Request(serializedBytes: message)
        } catch {
            return call.fail(Status(.internal, "grpc: error unmarshalling request: \(error)"))
        }
        if waits {
            guard enter() else { return call.fail(Self.tooMany) }
            call.releaseRequest()
        }
        let calls = CoordinationCalls(caller: call.caller, isUnderAuth: isUnderAuth(), waiting: self)
        let task = tasks.withLock { tasks in
            tasks.last += 1
            let task = Task { [self, number = tasks.last] in
                defer { if waits { leave() } }
                do {
                    let response: [UInt8] = try await body(request, calls).serializedBytes()
                    if finish(number) { call.respond(response) }
                } catch {
                    if finish(number) { call.fail(Self.status(error)) }
                }
            }
            tasks.running[tasks.last] = task
            return task
        }
        call.onCancel { _ in task.cancel() }
    }

    /// False if the call has been dismissed: it may have lost its key.
    private func finish(_ number: Int) -> Bool { tasks.withLock { $0.running.removeValue(forKey: number) != nil } }

    /// Counts the removal of a cancelled call's key until it has its response or times out.
    func follow(removal replies: MethodReplies) {
        removals.add(1, ordering: .relaxed)
        Task { [self] in
            _ = try? await replies.next()
            removals.subtract(1, ordering: .relaxed)
        }
    }

    /// Cancels all calls without a response, since their connections are about to close, and waits for the removal of their keys.
    package func dismiss(waitingWhile maySucceed: () -> Bool) async {
        for task in tasks.withLock({ exchange(&$0.running, with: [:]) }).values { task.cancel() }
        // This happens at the end of a member's life, so looking again is simpler than being told.
        while removals.load(ordering: .relaxed) > 0, maySucceed(), (try? await Task.sleep(for: .milliseconds(5))) != nil
        {}
    }

    static let tooMany = Status(.resourceExhausted, "etcdserver: too many requests")

    func enter() -> Bool {
        if count.wrappingAdd(1, ordering: .relaxed).newValue <= limit || !policy.applies(.lastingCalls) { return true }
        leave()
        return false
    }

    func leave() { count.subtract(1, ordering: .relaxed) }

    /// The status that a client gets for an error.
    static func status(_ error: any Error) -> Status {
        switch error {
        case let status as Status: status
        case is CancellationError: Status(.cancelled, "context canceled")
        default: Status(.unknown, "\(error)")
        }
    }
}
