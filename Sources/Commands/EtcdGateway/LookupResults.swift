import Glibc
import Synchronization

/// Brings the results of lookups from their threads to a ``Relay``.
final class LookupResults: Sendable {
    struct Result {
        var slot: Int
        var lookup: Int
        var addresses: [GatewayAddress]
    }

    /// It is readable while results wait.
    let descriptor: Int32
    private let signal: Int32
    private let results = Mutex<[Result]>([])

    /// - Returns: nil if there are no descriptors.
    init?() {
        var pair: [Int32] = [-1, -1]
        let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        guard socketpair(AF_UNIX, kind, 0, &pair) == 0 else { return nil }
        (descriptor, signal) = (pair[0], pair[1])
    }

    deinit {
        close(descriptor)
        close(signal)
    }

    func add(_ result: Result) {
        results.withLock { results in
            if results.isEmpty { write(signal, "!", 1) }
            results.append(result)
        }
    }

    func take() -> [Result] {
        results.withLock { results in
            var byte: UInt8 = 0
            read(descriptor, &byte, 1)
            return exchange(&results, with: [])
        }
    }
}
