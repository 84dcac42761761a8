#if Lifecycle
    public import ServiceLifecycle

    /// A client does not need to be run. As a service it closes its connections at graceful shutdown; list it before
    /// the services that use it, so that it closes after them.
    extension Etcd: Service {
        public func run() async throws {
            try? await gracefulShutdown()
            await close()
        }
    }
#endif
