import EtcdApplier
import EtcdBackend
import EtcdDataDirectory

/// A failure at the very end of a clean shutdown. It loses nothing: the log has every write.
package enum ClosingFailure: Error {
    case commit(BackendError)
    case saving(any Error)
}

extension MemberLoop {
    /// Stores checksums that a full disk has left in memory alone. Also for a member that cannot go on: without them, its repair cannot
    /// tell damage from writes that the cluster lacks.
    package func leaveChecksums() { core.applier.backend.scrubTarget.storeMissingChecksums() }

    /// The last step of a clean shutdown, once ``finish()`` was called and the log and the backend have finished their
    /// work: commits what is pending, and saves the state that speeds up the next start.
    package func leaveForNextStart() throws(ClosingFailure) {
        defer { leaveChecksums() }
        if core.isDamaged { return }
        do throws(BackendError) { try core.applier.backend.commitNow() } catch { throw .commit(error) }
        // Without it, a file that another program has rewritten is copied at the next start.
        try? HistoryFile(beside: core.stateMachine.snapshots.path, on: core.stateMachine.disk).noteLeft(
            core.applier.store)
        autopilot.saveAtShutdown(core, now: now)
        do { try core.stateMachine.saved.save(core.applier.store) } catch { throw .saving(error) }
    }
}
