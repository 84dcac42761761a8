/// Does `body`, but no longer than `limit`, by the system's clock.
package func within<Result: Sendable>(
    _ limit: Duration?, _ body: @escaping @Sendable () async throws -> Result
) async throws -> Result {
    try await withTimeout(limit, clockOf: nil, body)
}

/// Does `body`, cancels it after `limit`, and then throws ``EtcdError/deadlineExceeded``.
/// - Parameter keepsLateResult: whether what `body` returns or throws although it was cancelled still counts.
func withTimeout<Result: Sendable>(
    _ limit: Duration?, clockOf engine: Engine?, keepsLateResult: Bool = false,
    _ body: @escaping @Sendable () async throws -> Result
) async throws -> Result {
    guard let limit else { return try await body() }
    return try await withThrowingTaskGroup(of: Result?.self) { group in
        group.addTask { .some(try await body()) }
        group.addTask {
            do {
                if let engine { try await engine.sleep(for: limit) } else { try await Task.sleep(for: limit) }
            } catch _ where keepsLateResult {}
            return .none
        }
        defer { group.cancelAll() }
        if case .some(.some(let result)) = try await group.next() { return result }
        if keepsLateResult {
            group.cancelAll()
            do {
                if case .some(.some(let result)) = try await group.next() { return result }
            } catch is CancellationError {}
            try Task.checkCancellation()
        }
        throw EtcdError.deadlineExceeded
    }
}
