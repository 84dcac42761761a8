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
        autopilot.saveAtShutdown(core.history.record.lineage, now: now)
        let (files, store) = (core.stateMachine, core.applier.store)
        do {
            try HistoryFile(beside: files.snapshots.path, on: files.disk).write(core.history.record, leaving: store)
            try files.saved.save(store)
        } catch {
            throw .saving(error)
        }
    }
}
