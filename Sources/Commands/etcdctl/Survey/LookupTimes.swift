import EtcdClient
import EtcdResolver
import Synchronization

/// Measures how long the endpoints' names take to resolve, since a dead name server adds seconds to every lookup. Each name is
/// measured by itself, and nobody waits for that: one may never resolve.
final class LookupTimes: Sendable {
    private let measured = Mutex(Duration.zero)

    /// Of the lookups that have succeeded so far.
    var longest: Duration { measured.withLock { $0 } }

    /// Measures for as long as this object lives.
    init(of endpoints: [Etcd.Endpoint], pause: Duration) {
        for case .host(let name, _) in endpoints.map(\.address) {
            Task { [weak self] in
                while self != nil {
                    let start = ContinuousClock.now
                    if (try? await NameService.result { try NameService.addresses(of: name) }) != nil {
                        self?.measured.withLock { $0 = max($0, .now - start) }
                    }
                    try await Task.sleep(for: pause)
                }
            }
        }
    }
}
