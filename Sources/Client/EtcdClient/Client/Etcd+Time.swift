// The recipes' only access to time and tasks.
extension Etcd {
    /// Waits for `duration`, or until the task is cancelled.
    package func sleep(for duration: Duration) async throws { try await engine.sleep(for: duration) }

    /// Runs `body` in an unstructured task, which is not cancelled with the caller's.
    @discardableResult
    func spawn<T: Sendable>(_ body: @escaping @Sendable () async -> T) -> Task<T, Never> { engine.spawn(body) }

    /// The wall-clock time.
    var unixNanoseconds: Int64 { engine.surroundings.unixNanoseconds }
}
