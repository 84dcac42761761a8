import EtcdApplier
import EtcdBackend
import EtcdDataDirectory

/// What went wrong at the very end of an orderly stop. Nothing is lost by it: the log has every write.
package enum ClosingFailure: Error {
    case commit(BackendError)
    case saving(any Error)
}

extension MemberLoop {
    /// The last work of an orderly stop, once ``finish()`` was called and the log and the backend have done all that they were
    /// ordered to: commits what is pending, and saves what makes the next start quick.
    package func leaveForNextStart() throws(ClosingFailure) {
        do throws(BackendError) { try core.applier.backend.commitNow() } catch { throw .commit(error) }
        do { try core.stateMachine.saved.save(core.applier.store) } catch { throw .saving(error) }
    }
}
