import EtcdBackup
import EtcdCommandLine
import EtcdDisk
import EtcdMetrics
import EtcdObjectStore
import EtcdThreads
import Glibc
import Synchronization

/// `etcdutl backup restore --follow`, and the takeover that ends it.
extension RestoreBackup {
    /// How often a standby asks for the next file, in tenths of a second, and after how many of those it looks at all lines.
    private static let (pollTenths, pollsPerSurvey) = (5, 20)
    /// How long a takeover waits for the store's first response, in tenths of a second. The store may have gone with the old
    /// cluster, and its own retries take minutes.
    private static let responseTenths = 100

    private final class Latch: Sendable {
        private let state = Atomic(false)
        var isSet: Bool { state.load(ordering: .relaxed) }

        func set() { state.store(true, ordering: .relaxed) }
    }

    /// While this file exists, a takeover waits for the follower to end. The takeover keeps it locked.
    private var request: String { directory.standby + "/takeover" }

    private func openLock() throws -> any DiskFile {
        guard !directory.hasMember else {
            throw CommandFailure(.error, "\(directory.path) has a member already; remove \(directory.standby)")
        }
        return try OwnerKeepingDisk().open(directory.standby + "/lock", .create)
    }

    func follow(
        check: @escaping () throws -> Void, progress: @escaping (Int, Int) throws -> Void, endProgress: () -> Void
    ) throws {
        let disk = OwnerKeepingDisk()
        // A wrong URL or key shows at once, and leaves nothing behind.
        if !directory.hasStandby {
            let contents = try BackupRestoration(archive, target: .newest, line: line).contents
            if contents.isUnreadable, let problem = contents.problems.first { throw problem }
        }
        if !directory.hasMember { try directory.createStandby() }
        let lock = try openLock()
        defer { lock.close() }
        guard try lock.lock(wait: false) else {
            // The next takeover has begun already.
            if isResumed { return }
            throw CommandFailure(.error, "another process uses \(directory.path)")
        }
        if disk.exists(request) { try disk.remove(request) }
        let standby = try Standby(archive, line: line, directory: directory.standby, on: disk)
        defer { standby.close() }
        standby.checksEffects = checksEffects
        let hasEnded = Latch()
        defer { hasEnded.set() }
        // A call to a store that hangs must not hold up a takeover.
        _ = ServiceThread.detach("takeover") { [request, archive] in
            while !hasEnded.isSet {
                if OwnerKeepingDisk().exists(request) { return archive.store.cancel() }
                usleep(100_000)
            }
        }
        standby.progress = { [request] in
            try progress($0, $1)
            if disk.exists(request) { throw CommandFailure(.interrupted, "a takeover waits") }
        }
        var (shown, complaint): (Moment?, String?)
        for poll in 0... {
            do {
                let began = ContinuousClock.now
                try standby.catchUp(surveys: poll % Self.pollsPerSurvey == 0)
                if poll % Self.pollsPerSurvey == 0 { complaint = nil }
                if complaint == nil, standby.replay != nil { Self.metrics.noteCaughtUp(with: began) }
            } catch let error as StandbyFailure {
                throw error
            } catch {
                try check()
                Self.metrics.failures.add()
                if complaint != "\(error)", !disk.exists(request) { complain("warning: \(error)") }
                complaint = "\(error)"
            }
            endProgress()
            if let moment = standby.replay?.moment, moment != shown {
                Self.metrics.revision.set(Int(moment.revision))
                Self.metrics.timeline.set(standby.lineNumber)
                StandardOutput.write("following line \(standby.lineNumber) at \(moment)\n")
                StandardOutput.flush()
                shown = moment
            }
            for _ in 0..<Self.pollTenths {
                try check()
                if disk.exists(request) { return StandardOutput.write("stopped for a takeover\n") }
                usleep(100_000)
            }
        }
    }

    /// Returns when the takeover has succeeded, failed or been killed.
    func awaitTakeover(check: () throws -> Void) throws {
        StandardOutput.flush()
        repeat {
            try check()
            usleep(100_000)
        } while (try? OwnerKeepingDisk().open(request, .read)).map(Self.isLockedElsewhere) ?? false
    }

    private static func isLockedElsewhere(_ file: any DiskFile) -> Bool {
        defer { file.close() }
        return (try? file.lock(.database, wait: false)) == false
    }

    func takeOver(check: () throws -> Void, progress: @escaping (Int, Int) throws -> Void, endProgress: () -> Void)
        throws
    {
        switch target {
        case .newest, .index: break
        case .time, .revision:
            throw CommandFailure(
                .error, "\(directory.path) is a standby, which has only the newest state; use another directory")
        }
        let disk = OwnerKeepingDisk()
        let lock = try openLock()
        defer { lock.close() }
        var requested: (any DiskFile)?
        defer { requested?.close() }
        repeat {
            try check()
            // A follower that starts just now takes the request for one that is left over.
            if requested == nil || !disk.exists(request) {
                requested?.close()
                requested = try disk.open(request, .create)
                _ = try requested?.lock(.database, wait: true)
            }
            usleep(50_000)
        } while try !lock.lock(wait: false)
        let standby = try Standby(archive, line: line, directory: directory.standby, on: disk)
        (standby.progress, standby.checksEffects) = (progress, checksEffects)
        do {
            if standby.replay != nil { try awaitStore(check: check) }
            try standby.catchUp(surveys: true)
        } catch let error where !(error is StandbyFailure) && standby.replay != nil {
            try check()
            endProgress()
            // The operator can mend these, and would otherwise lose writes that the backup has.
            let isMistake =
                standby.missesItsLine || standby.hasRival || (error as? ObjectStoreError)?.kind == .permanent
            if isMistake, target == .newest, let moment = standby.replay?.moment {
                throw CommandFailure(
                    .error,
                    "the standby cannot catch up: \(error)\ncheck the URL, the credentials, the key and --timeline, or take over at "
                        + "\(moment) of line \(standby.lineNumber) with --at-index \(moment.index)")
            }
            complain("warning: there may be a newer state, but the standby is used as it is: \(error)")
        }
        endProgress()
        guard let state = standby.replay.map(State.init), let origin = standby.origin else {
            throw CommandFailure(.error, "the standby has no state yet")
        }
        guard line ?? standby.lineNumber == standby.lineNumber else {
            throw CommandFailure(.error, "the standby has line \(standby.lineNumber), and could not move to --timeline")
        }
        guard target == .newest || target == .index(state.moment.index) else {
            throw CommandFailure(.error, "the standby is at \(state.moment), not at --at-index")
        }
        standby.close()
        try write(
            state, from: standby.database, scratch: directory.standby, line: (standby.lineNumber, origin),
            highest: standby.highestRevision)
        try disk.remove(directory.standby)
    }

    private func awaitStore(check: () throws -> Void) throws {
        let hasReturned = Latch()
        defer { hasReturned.set() }
        let isAsked = ServiceThread.detach("probe") { [archive] in
            while !hasReturned.isSet {
                do throws(ObjectStoreError) {
                    _ = try archive.store.list(prefix: "", after: nil, limit: 1)
                    break
                } catch {
                    guard error.kind == .transient else { break }
                    usleep(UInt32(Self.pollTenths) * 100_000)
                }
            }
            hasReturned.set()
        }
        for _ in 0..<Self.responseTenths {
            if hasReturned.isSet || !isAsked { return }
            try check()
            usleep(100_000)
        }
        throw CommandFailure(.error, "the store has not responded within \(Self.responseTenths / 10) seconds")
    }
}
