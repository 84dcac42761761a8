import EtcdBolt
import EtcdDisk
import EtcdInvariants
import Synchronization

/// Why a step of a defragmentation failed.
public struct DefragmentationError: Error, Sendable, CustomStringConvertible {
    /// The reason.
    public var reason: BackendError
    /// Whether the new file already has the old one's name, but a power loss might still bring back the old one. The
    /// member must then stop, as after a failed commit. If false, the file is unchanged and nothing is left behind.
    public var isFatal: Bool

    public var description: String { "\(reason)" }
}

/// Copies a backend's file, without its free pages, to a new file beside it, and replaces the old file with the new
/// one. Reads and writes go on all the while.
///
/// It is a state machine without a thread of its own. The thread that runs the backend's ``CommitJob``s calls
/// ``step()`` between them until it is done, and reports each job that has run with ``follow(_:)``. Steps are small, so
/// a commit waits for one at most. Each step continues the copy in order of buckets and keys, from the state that is
/// then the newest (``CompactCopy``), and writes into the copy what commits have changed behind its position. The last
/// step exchanges the files. Only commits wait for it, neither reads nor writes do.
///
/// Readers keep their views of the old file, which is freed with the last of them.
public final class Defragmentation: @unchecked Sendable {
    /// The result of ``step()``.
    public enum Progress: Sendable {
        /// Another step must follow.
        case copying
        /// The new file is in place. ``Backend/finishDefragmentation(_:)`` must be called next.
        case done
    }

    /// How much a step copies, in bytes and in entries: about what a disk writes in the time of two
    /// synchronisations of the log.
    public static let usualPiece = (bytes: 512 << 10, records: 2_000)
    /// Bytes that the copy leaves free on the disk: the log's next segment must find room, or the member would stop.
    public static let reservedBytes = 64 << 20
    /// Every step waits for the disk to take its pages, but only one in so many syncs the copy. That bounds
    /// what the last step finds unwritten, also on a file system that ignores a request to write back.
    private static let stepsPerSync = 64

    private let current: CurrentDatabase
    private let disk: any Disk
    private let path: String
    private let temporary: String
    private let piece: (bytes: Int, records: Int)
    private var copy: CompactCopy?
    /// Whether the file at `temporary` belongs to this defragmentation.
    private var ownsTemporary = false
    /// What was committed since the last step.
    private var behind: [FrozenGeneration] = []
    private var view: FileView?
    private var steps = 0

    init(_ current: CurrentDatabase, disk: any Disk, path: String, piece: (bytes: Int, records: Int)) {
        self.piece = piece
        self.current = current
        self.disk = disk
        self.path = path
        temporary = path + ".tmp"
    }

    /// How large the new file is so far.
    package var copiedBytes: Int { copy?.target.fileSize ?? 0 }

    /// Records what `job` has written. Its memory is held until the next step.
    public func follow(_ job: CommitJob) {
        if copy != nil { behind.append(job.written) }
    }

    /// Does one step of the work. Must not be called again after an error, or once it is done.
    public func step() throws(DefragmentationError) -> Progress {
        let isComplete: Bool
        do throws(BackendError) {
            isComplete = try copyChunk()
            if isComplete { try rename() }
        } catch {
            cancel()
            throw DefragmentationError(reason: current.damage.noting(error), isFatal: false)
        }
        guard isComplete else { return .copying }
        do throws(BackendError) {
            try takeOver()
        } catch {
            throw DefragmentationError(reason: error, isFatal: true)
        }
        return .done
    }

    /// Cancels the defragmentation; the file stays as it is. Does nothing once the new file is in place.
    public func cancel() {
        guard ownsTemporary else { return }
        ownsTemporary = false
        copy?.discardChecksums()
        copy?.target.close()
        copy = nil
        behind = []
        try? removeLeftover()
    }

    private func copyChunk() throws(BackendError) -> Bool {
        // In the copy, what the damage has hidden would be gone without a trace.
        if let damage = current.damage.first { throw .corrupt(path: path, what: damage) }
        let copy = try begun()
        let changes = behind
        behind = []
        // At least twice what was written since the last step, so that the copy gets finished however fast the owner
        // writes.
        let changed = changes.reduce((bytes: 0, records: 0)) { ($0.bytes + $1.bytes, $0.records + $1.operations) }
        let bytes = max(piece.bytes, 2 * changed.bytes)
        let records = max(piece.records, 2 * changed.records)
        try checkSpace(for: bytes)
        defer { withExtendedLifetime(changes) {} }
        return try onFile { () throws(BoltError) in
            let isComplete = try copy.advance(bytes: bytes, records: records) { (write) throws(BoltError) in
                for generation in changes { try generation.write(to: write, behind: copy) }
            }
            steps += 1
            if isComplete {
                try copy.makeDurable()
            } else if steps.isMultiple(of: Self.stepsPerSync) {
                try copy.synchronize()
            } else {
                try copy.writeBack()
            }
            return isComplete
        }
    }

    /// The copy; the first step begins it.
    private func begun() throws(BackendError) -> CompactCopy {
        if let copy { return copy }
        try removeLeftover()
        let original = current.database
        try checkSpace(for: original.sizeInUse)
        ownsTemporary = true
        let copy = try onFile { () throws(BoltError) in try CompactCopy(replacing: original, at: temporary, on: disk) }
        self.copy = copy
        return copy
    }

    private func checkSpace(for bytes: Int) throws(BackendError) {
        let free = try onDisk { () throws(DiskError) in try disk.freeBytes(directory) }
        guard free >= bytes + Self.reservedBytes else {
            throw .noSpace(path: temporary, needed: bytes + Self.reservedBytes, free: free)
        }
    }

    /// Gives the copy the file's name. Nothing that can fail comes between this and the use of the new file.
    private func rename() throws(BackendError) {
        guard let copy else { invariantFailure("a copy that is complete was begun") }
        let view = try FileView(copy.target, path: path, damage: current.damage)
        try onDisk { () throws(DiskError) in try disk.rename(temporary, to: path) }
        self.view = view
        ownsTemporary = false
    }

    private func takeOver() throws(BackendError) {
        guard let copy else { invariantFailure("a copy that has the file's name was begun") }
        let old = current.replace(by: copy.target)
        self.copy = nil
        // Done before the next commit, which would be lost if a power loss brought the old file back.
        try onDisk { () throws(DiskError) in try disk.synchronizeDirectory(directory) }
        // Its bytes stay as they are: it may have another name, or be open in a program that copies it.
        old.retire()
        try onFile { () throws(BoltError) in try copy.replaceChecksums() }
    }

    /// A view of the new file as of the exchange.
    func takeView() -> FileView {
        defer { view = nil }
        guard let view else { invariantFailure("a defragmentation is finished once, after its last step") }
        return view
    }

    /// Removes the copy of a defragmentation that did not finish.
    private func removeLeftover() throws(BackendError) {
        try onDisk { () throws(DiskError) in
            if disk.exists(temporary) { try disk.remove(temporary) }
        }
    }

    private var directory: String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }
}

/// A file that another one has replaced. When its last reference is released it is unmapped and its blocks are freed,
/// which takes a while for a large file. So keep this value until ``isUnused()`` is true, on a thread that nothing
/// waits for, and then give ``file`` to ``GradualRemoval``.
public struct RetiredFile: Sendable {
    private var view: FileView

    init(view: FileView) { self.view = view }

    /// Whether no reader has the file any more, in its last state or an earlier one.
    public mutating func isUnused() -> Bool { isKnownUniquelyReferenced(&view) && view.transaction.isOnlyReader }

    public var file: any DiskFile { view.transaction.diskFile }
}

/// The database that commits go to: the backend's owner and the thread that runs its jobs share it, and that thread
/// replaces it.
final class CurrentDatabase: Sendable {
    private let current: Mutex<Database>
    let damage = DamageRecord()

    init(_ database: Database) {
        current = Mutex(database)
    }

    var database: Database { current.withLock { $0 } }

    /// Switches to `replacement` and returns the previous database, which stays open for readers that have views of it.
    func replace(by replacement: Database) -> Database {
        current.withLock { current in
            defer { current = replacement }
            return current
        }
    }
}

extension Backend {
    /// A defragmentation of this backend in steps of the size `piece`; nothing happens before the first step. There may
    /// be one at a time.
    public func beginDefragmentation(
        piece: (bytes: Int, records: Int) = Defragmentation.usualPiece
    ) -> Defragmentation {
        Defragmentation(current, disk: disk, path: path, piece: piece)
    }

    /// Switches to the file that `defragmentation` has put in place, and returns the old one. A job that ran after the
    /// exchange must not be finished before this call.
    @discardableResult
    public func finishDefragmentation(_ defragmentation: Defragmentation) -> RetiredFile {
        RetiredFile(view: adopt(defragmentation.takeView(), of: current.database))
    }

    /// Defragments at once, on this thread: at the start, before anything else uses the backend, and in tests. No
    /// commit may be in flight. Pending writes are committed first.
    public func defragment() throws(BackendError) {
        try commitNow()
        let defragmentation = beginDefragmentation()
        do throws(DefragmentationError) {
            while try defragmentation.step() == .copying {}
        } catch {
            throw error.reason
        }
        finishDefragmentation(defragmentation)
    }
}

extension Backend {
    /// Defragments at once when at least `bytes` of the file are free (`--bootstrap-defrag-threshold-megabytes`). With
    /// 0 it never does.
    /// - Returns: Whether it defragmented.
    @discardableResult
    public func defragment(ifItFrees bytes: Int) throws(BackendError) -> Bool {
        guard bytes > 0 && fileSize - sizeInUse >= bytes else { return false }
        try defragment()
        return true
    }
}

func onFile<Value>(_ body: () throws(BoltError) -> Value) throws(BackendError) -> Value {
    do throws(BoltError) { return try body() } catch { throw .bolt(error) }
}

func onDisk<Value>(_ body: () throws(DiskError) -> Value) throws(BackendError) -> Value {
    do throws(DiskError) { return try body() } catch { throw .disk(error) }
}
