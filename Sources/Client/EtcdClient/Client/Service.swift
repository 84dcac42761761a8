#if Lifecycle
    public import ServiceLifecycle

    /// A client needs nobody to run it. As a service it closes its connections when the program shuts down, after those that use
    /// it: list it before them.
    extension Etcd: Service {
        public func run() async throws {
            try? await gracefulShutdown()
            await close()
        }
    }
#endif
