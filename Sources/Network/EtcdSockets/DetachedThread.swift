import Glibc

/// A thread that does one thing.
package final class DetachedThread: Sendable {
    private let body: @Sendable () -> Void

    private init(_ body: @escaping @Sendable () -> Void) { self.body = body }

    /// Runs `body` on a new thread; false when the system gives none.
    package static func run(_ body: @escaping @Sendable () -> Void) -> Bool {
        let worker = Unmanaged.passRetained(DetachedThread(body))
        var handle = pthread_t()
        let result = pthread_create(
            &handle, nil,
            { argument in
                if let argument { Unmanaged<DetachedThread>.fromOpaque(argument).takeRetainedValue().body() }
                return nil
            }, worker.toOpaque())
        guard result == 0 else {
            worker.release()
            return false
        }
        pthread_detach(handle)
        return true
    }
}
