internal import Synchronization

/// Notices a restore that no lost connection shows, as behind a proxy. A linearizable read never goes back, in its revision or its
/// term: neither behind an earlier read, nor behind what a mirror has delivered.
package final class RestoreProbe: Sendable {
    private struct Place {
        var revision = 0
        var term: UInt64 = 0
    }

    private let read: Etcd.Read
    private let highest = Mutex(Place())

    /// - Parameter key: any that the user may read.
    package init(reading key: Etcd.Bytes) {
        var read = Etcd.Read(.key(key))
        read.content = .count
        self.read = read
    }

    package func note(_ step: Etcd.Mirror.Step) {
        let revision =
            switch step {
            case .page(_, _, _, let revision): revision
            case .changes(let batch): batch.events.last?.revision ?? 0
            }
        highest.withLock { $0.revision = max($0.revision, revision) }
    }

    /// Whether the cluster has gone back since the last call.
    package func findsRestore(in etcd: Etcd) async throws -> Bool {
        // Before the read, or a newer change would look like a restore.
        let floor = highest.withLock { $0 }
        let header = try await etcd.read(read).header
        let found = Place(revision: header.revision, term: header.raftTerm)
        let isRestored = found.revision < floor.revision || found.term < floor.term
        highest.withLock {
            $0 = isRestored ? found : Place(revision: max($0.revision, found.revision), term: found.term)
        }
        return isRestored
    }
}
