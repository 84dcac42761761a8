import EtcdBackend
import EtcdBolt

/// A client that is slow to download snapshots, so that compactions meet pages that are kept.
final class DownloadClient: SimulatedClient {
    override func begin() {
        afterPause(around: 300_000) { [self] in
            let duration = random.delay(around: 3_000_000)
            call { process, reply in
                process.send(.perform { $0.beginDownload(for: duration) })
                reply(.success([]))
            } completion: { [self] _ in
                move()
            }
            begin()
        }
    }
}

struct SnapshotDownload {
    fileprivate let snapshot: BackendSnapshot
    fileprivate let database: Database
    /// The commits with drops since it began.
    fileprivate var commits: [CommitJob] = []
}

extension MemberProcess {
    fileprivate func beginDownload(for duration: Int64) {
        let backend = core.applier.backend
        guard download == nil, !backend.isCommitting, let snapshot = try? backend.snapshot() else { return }
        if makes(.compactsIntoQuota) { backend.dropLimits.quota = 0 }
        download = SnapshotDownload(snapshot: snapshot, database: backend.database)
        later(duration) { [self] in download = nil }
    }

    /// Beside a download, a compaction leaves a part of the quota to new writes.
    func judgeDownload(beside job: CommitJob) {
        let backend = core.applier.backend
        guard let open = download, open.database === backend.database, !backend.offeredDrops.isEmpty else { return }
        if job.hasDrops { download?.commits.append(job) }
        let room = Int(core.settings.quotaBytes) - backend.sizeInUse
        let taken = min(open.commits.reduce(0) { $0 + $1.movedBytes }, open.database.sizeKeptForReaders)
        guard open.commits.count > 1, !core.applier.isOutOfSpace, room > 0, taken >= 3 * room else { return }
        world.recorder.note(.waitedForSnapshot, machine.number)
        world.recorder.check(
            !job.hasDrops,
            "a compaction of m\(machine.number) has taken \(taken) bytes, and goes on into the last \(room)")
    }
}
