extension ServiceThread {
    /// Runs `work` on a new thread and `own` on this one, and returns when both are done. They must share nothing that
    /// either changes. Where a limit on processes allows no thread, they run one after the other.
    package static func run(_ work: () -> Void, alongside own: () -> Void) {
        withoutActuallyEscaping(work) { work in
            // The thread takes the closure out, so that it has let go of it by its end.
            nonisolated(unsafe) var pending: (() -> Void)? = work
            let thread = ServiceThread(ifPossible: "helper") { pending.take()?() }
            own()
            if let thread { thread.join() } else { pending.take()?() }
        }
    }
}
