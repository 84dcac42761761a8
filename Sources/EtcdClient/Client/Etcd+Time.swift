#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

// All that the recipes take from the world: time, tasks and chance.
extension Etcd {
    /// Waits for `duration`, or until the task is cancelled.
    func sleep(for duration: Duration) async throws { try await Task.sleep(for: duration) }

    /// Does `body` in a task of its own, which is not cancelled with the caller's.
    @discardableResult
    func spawn<T: Sendable>(_ body: @escaping @Sendable () async -> T) -> Task<T, Never> { Task { await body() } }

    /// The time of day.
    var unixNanoseconds: Int64 { Int64(Date().timeIntervalSince1970 * 1e9) }

    /// A random number.
    func jitter(_ range: ClosedRange<Double>) -> Double { .random(in: range) }
}
