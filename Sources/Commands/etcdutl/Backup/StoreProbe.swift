import EtcdCommandLine
import EtcdObjectStore
import EtcdThreads
import Synchronization

/// Finds out whether the store has gone with the old cluster. Its own retries would take minutes.
final class StoreProbe: Sendable {
    /// The store was asked, and has not served.
    struct Silence: Error, CustomStringConvertible {
        var reason: ObjectStoreError?

        var description: String {
            "the store has not responded within \(timeout) seconds" + (reason.map { " (\($0))" } ?? "")
        }
    }

    /// The seconds after each request until another joins it, at the name's next address. More would overload a slow store.
    private static let waits = [4, 2, 2, 2]
    static let timeout = waits.reduce(0, +)
    /// Between two attempts of a request, and for a cancelled one to return, in milliseconds.
    private static let pause = 500

    private let store: any ObjectStore
    private let (hasResponded, hasGivenUp): (Latch, Latch)
    private let failures = Mutex<(last: ObjectStoreError?, lacksCredentials: Bool)>((nil, false))

    init(_ store: any ObjectStore) throws { (self.store, hasResponded, hasGivenUp) = (store, try Latch(), try Latch()) }

    /// Returns when the store has responded, be it with a refusal. Otherwise it is cancelled.
    func wait(or interrupted: Latch, check: () throws -> Void) throws {
        for seconds in Self.waits {
            guard ServiceThread.detach("probe", ask), !hasResponded.wait(or: interrupted, milliseconds: seconds * 1_000)
            else { return }
            try check()
        }
        // A cancelled request tells how far it had come.
        store.cancel()
        hasGivenUp.wait(milliseconds: 2 * Self.pause)
        let (last, lacksCredentials) = failures.withLock { $0 }
        guard lacksCredentials else { throw Silence(reason: last) }
        throw CommandFailure(
            .error, "no credentials for the store: \(last?.description ?? "their source does not respond")")
    }

    @Sendable private func ask() {
        repeat {
            do throws(ObjectStoreError) {
                // After the store's own files, which would take a second request.
                _ = try store.list(prefix: "", after: "0", limit: 1)
                hasResponded.set()
            } catch {
                failures.withLock { $0 = (error.kind == .cancelled ? $0.last : error, error.lacksCredentials) }
                if error.kind == .cancelled { return hasGivenUp.set() }
                if error.kind == .permanent { hasResponded.set() }
            }
        } while !hasResponded.wait(milliseconds: Self.pause)
    }
}
