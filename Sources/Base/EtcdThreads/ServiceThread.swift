import EtcdInvariants
import Glibc

/// A POSIX thread, named for tools that list threads. Only the initialiser writes its handle.
package final class ServiceThread: @unchecked Sendable {
    private var handle = pthread_t()

    private final class Start {
        let name: String?
        let body: () -> Void

        init(name: String?, body: @escaping () -> Void) {
            self.name = name
            self.body = body
        }
    }

    /// Runs `body` on a new thread, which someone ``join()``s.
    package init(_ name: String, _ body: @escaping @Sendable () -> Void) {
        let result = Self.create(&handle, name, body)
        invariant(result == 0, "cannot create the thread \(name): \(String(cString: strerror(result)))")
    }

    /// The same, or nil if the thread cannot be created.
    init?(ifPossible name: String, _ body: @escaping @Sendable () -> Void) {
        guard Self.create(&handle, name, body) == 0 else { return nil }
    }

    /// Runs `body` on a new thread that nobody waits for; false if it cannot be created. Without a name it
    /// inherits its creator's.
    package static func detach(_ name: String?, _ body: @escaping @Sendable () -> Void) -> Bool {
        var handle = pthread_t()
        guard create(&handle, name, body) == 0 else { return false }
        pthread_detach(handle)
        return true
    }

    private static func create(
        _ handle: inout pthread_t, _ name: String?, _ body: @escaping @Sendable () -> Void
    ) -> Int32 {
        let start = Unmanaged.passRetained(Start(name: name, body: body))
        let result = pthread_create(
            &handle, nil,
            { argument in
                guard let argument else { return nil }
                let start = Unmanaged<Start>.fromOpaque(argument).takeRetainedValue()
                if let name = start.name { setName(name) }
                start.body()
                return nil
            }, start.toOpaque())
        if result != 0 { start.release() }
        return result
    }

    /// Waits for the end of the body.
    package func join() {
        pthread_join(handle, nil)
    }
}

/// Names the calling thread; the system cuts names after fifteen bytes.
private func setName(_ name: String) {
    guard let file = fopen("/proc/thread-self/comm", "w") else { return }
    fputs(name, file)
    fclose(file)
}
