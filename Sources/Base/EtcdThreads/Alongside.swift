extension ServiceThread {
    /// Runs `work` on a new thread and `own` on this one, and returns when both are done. They must share nothing that
    /// either changes.
    package static func run(_ work: () -> Void, alongside own: () -> Void) {
        withoutActuallyEscaping(work) { work in
            // The thread takes the closure out, so that it has let go of it by its end.
            nonisolated(unsafe) var pending: (() -> Void)? = work
            let thread = ServiceThread("helper") { pending.take()?() }
            own()
            thread.join()
        }
    }
}
