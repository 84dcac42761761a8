import EtcdObjectStore
import EtcdThreads
import Synchronization

/// Finds out whether the store has gone with the old cluster. Its own retries would take minutes.
final class StoreProbe: Sendable {
    /// The seconds after each request until another joins it, at the name's next address. More would overload a slow store.
    private static let waits = [4, 2, 2, 2]
    static let timeout = waits.reduce(0, +)
    /// Between two attempts of a request, and for a cancelled one to return, in milliseconds.
    private static let pause = 500

    private let store: any ObjectStore
    /// Set by anything but silence.
    private let isDecided: Latch
    private let lastFailure = Mutex<ObjectStoreError?>(nil)

    init(_ store: any ObjectStore) throws { (self.store, isDecided) = (store, try Latch()) }

    /// Returns as soon as a request ends in anything but silence. Otherwise the store is cancelled.
    func wait(or interrupted: Latch, check: () throws -> Void) throws {
        for (number, seconds) in Self.waits.enumerated() {
            if number == 2 { _ = ServiceThread.detach("probe", askWithCredentials) }
            guard ServiceThread.detach("probe", ask), !isDecided.wait(or: interrupted, milliseconds: seconds * 1_000)
            else { return }
            try check()
        }
        // A cancelled request tells how far it had come.
        store.cancel()
        let isSilence = !isDecided.wait(milliseconds: 2 * Self.pause)
        let reason = lastFailure.withLock { $0 }.map { " (\($0))" } ?? ""
        throw ObjectStoreError(
            .transient,
            isSilence
                ? "the store has not responded within \(Self.timeout) seconds\(reason)"
                : "the store is throttling; try again",
            isSilence: isSilence)
    }

    /// A gateway may drop anonymous requests. A failure of this one says nothing, since it may be that of the credentials.
    @Sendable private func askWithCredentials() {
        // After the store's own files, which would take a second request.
        if (try? store.list(prefix: "", after: "0", limit: 1)) != nil { isDecided.set() }
    }

    @Sendable private func ask() {
        repeat {
            do throws(ObjectStoreError) {
                try store.probe()
                isDecided.set()
            } catch {
                guard error.isSilence else { return isDecided.set() }
                if error.kind == .cancelled { return }
                lastFailure.withLock { $0 = error }
            }
        } while !isDecided.wait(milliseconds: Self.pause)
    }
}
