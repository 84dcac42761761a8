import EtcdDisk
import EtcdInvariants
import EtcdRaftMessages
import Synchronization

/// etcd's write-ahead log: what a member must not forget, in preallocated segments of one directory.
///
/// One thread at a time owns a log and appends to it. ``synchronize()`` and ``prepareNextSegment()`` may be called from
/// other threads at the same time. What was appended is durable when a ``synchronize()`` that began afterwards has
/// returned. After a failed write or synchronisation the log refuses all further work: the content of the disk is then
/// unknown until the log is opened again.
///
/// This is the place to begin reading the module. `LogOpening.swift` creates, opens and reads logs, `LogUpkeep.swift`
/// repairs and purges them, and ``SnapshotDirectory`` keeps the snapshot files that belong to a log.
public final class WriteAheadLog: @unchecked Sendable {
    /// A log's options.
    public struct Options: Sendable {
        /// The size at which a segment is full, in bytes; etcd's is 64 million. A batch may exceed it.
        public var segmentSize = 64 * 1000 * 1000
        /// Whether writes are made durable at all; only tests and throw-away members do without (etcd's
        /// `unsafe-no-fsync`).
        public var synchronizes = true

        /// etcd's defaults.
        public init() {}
    }

    /// A segment that this log has open and locked.
    struct Segment {
        var name: SegmentName
        var path: String
        var file: any DiskFile
    }

    /// What ``synchronize()`` shares with the owner.
    struct Shared {
        /// The file that is appended to; nil when the log is closed.
        var tail: (any DiskFile)?
        /// The current path of that file, which was created under another name.
        var tailPath: String
        var failure: DiskError?
    }

    /// The directory that the log is in.
    public var path: String { directory.path }
    /// The bytes at the head of every segment.
    public let metadata: [UInt8]
    /// The last hard state that was appended.
    public private(set) var hardState: HardState
    /// The index of the last entry or snapshot that was appended.
    public private(set) var lastIndex: UInt64

    /// The segment that is appended to, as a path; it changes when the log moves to a new segment. Empty when closed.
    public var tailPath: String { segments.last?.path ?? "" }

    /// Why the disk has reserved no room for the rest of the segment that is appended to; nil when it has. Appending goes on
    /// as long as there is room for what is written.
    public private(set) var shortage: DiskError?

    let directory: LogDirectory
    let options: Options
    let shared: Mutex<Shared>
    let preparation: SegmentPreparation
    /// Held during a sync.
    private let synchronizing = Mutex(())
    var segments: [Segment]
    /// The bytes that were written since the log was opened.
    public private(set) var writtenBytes = 0
    /// Where the next record goes in the last segment.
    private var offset: Int
    /// Up to where the last segment was written with zeros.
    private var zeroed = 0
    /// Whether appends are left in the encoder, for the end of their batch.
    private var isInBatch = false
    private var encoder: RecordEncoder

    /// A log that continues at `offset` of the last of `segments`.
    init(
        directory: LogDirectory, options: Options, segments: [Segment], offset: Int, crc: UInt32, metadata: [UInt8],
        hardState: HardState, lastIndex: UInt64, shortage: DiskError?
    ) {
        invariant(!segments.isEmpty, "a log has at least one segment")
        self.directory = directory
        self.options = options
        self.segments = segments
        self.offset = offset
        self.metadata = metadata
        self.hardState = hardState
        self.lastIndex = lastIndex
        self.shortage = shortage
        encoder = RecordEncoder(crc: crc)
        shared = Mutex(Shared(tail: segments.last?.file, tailPath: segments.last?.path ?? ""))
        preparation = SegmentPreparation(directory: directory, size: options.segmentSize)
    }

    /// Appends `entries`, then `hardState` unless it is empty, and returns whether they must be synchronised before the
    /// member sends messages: when there are entries, or the term or the vote changed.
    @discardableResult
    public func append(_ entries: [Entry], hardState state: HardState = HardState()) throws(WALError) -> Bool {
        if entries.isEmpty && state.isEmpty { return false }
        if offset + encoder.count >= options.segmentSize {
            try flush()
            try cut()
        }
        let mustSynchronize = !entries.isEmpty || state.term != hardState.term || state.vote != hardState.vote
        for entry in entries {
            encoder.append(entry)
            if encoder.count >= Self.largestWrite { try flush() }
        }
        if !state.isEmpty { encoder.append(state) }
        if !isInBatch { try flush() }
        if let last = entries.last { lastIndex = last.index }
        if !state.isEmpty { hardState = state }
        return mustSynchronize
    }

    /// Runs `appends`, which says whether a sync follows, and writes all that it appended at once.
    package func batch(_ appends: () throws -> Bool) throws {
        let before = writtenBytes
        isInBatch = true
        defer { isInBatch = false }
        let mustSynchronize = try appends()
        try flush()
        if mustSynchronize, writtenBytes - before <= Self.smallBatch { try zeroAhead() }
    }

    /// For larger batches it costs as much to write each block twice as ``zeroAhead()`` saves. Batches grow when the
    /// disk is saturated, so it is then spared the zeros.
    private static let smallBatch = 64 << 10
    /// Enough for hundreds of small entries, and two milliseconds of a slow disk.
    private static let zerosAhead = 256 << 10
    /// The zeros of one write. Linux caches what one call writes as one folio, and charges the process with all of that
    /// folio each time that a record dirties it (`write_bytes` in /proc/PID/io).
    private static let zeros = [UInt8](repeating: 0, count: 8 << 10)

    /// Writes zeros where the next records will go. A file system must record the first write to each reserved block,
    /// in its journal, and a sync waits for that. This way one sync does that for many blocks.
    private func zeroAhead() throws(WALError) {
        guard options.synchronizes, shortage == nil, offset > zeroed, offset < options.segmentSize else { return }
        let tail = try usableTail()
        let zeros = Self.zeros
        zeroed = min(offset + Self.zerosAhead, options.segmentSize)
        var start = offset
        while start < zeroed {
            let count = min(zeros.count - start % zeros.count, zeroed - start)
            try decisively { () throws(DiskError) in
                try zeros.span.extracting(first: count).withUnsafeBytes { bytes throws(DiskError) in
                    try tail.write(bytes, at: start)
                }
            }
            start += count
        }
    }

    /// A batch beyond this is written in parts, so that the buffer stays in the processor's cache.
    private static let largestWrite = 512 << 10

    /// Appends the record of a snapshot and makes it durable.
    public func saveSnapshot(_ snapshot: WALSnapshot) throws(WALError) {
        try append(snapshot)
        try synchronize()
    }

    /// Appends the record of a snapshot, which the next sync makes durable.
    package func append(_ snapshot: WALSnapshot) throws(WALError) {
        encoder.append(.snapshot, snapshot.encoded())
        try flush()
        lastIndex = max(lastIndex, snapshot.index)
    }

    /// Returns when all that was appended before the call is on stable storage. Any thread may call this.
    public func synchronize() throws(WALError) {
        // Appending continues during this call: it waits for no lock that is held here. If the log moves to another
        // segment at that time, the owner synchronises the earlier one itself.
        try synchronize(try usableTail())
    }

    /// Appends and, where it must be, synchronises.
    public func save(_ entries: [Entry], hardState: HardState = HardState()) throws(WALError) {
        if try append(entries, hardState: hardState) { try synchronize() }
    }

    /// Preallocates the next segment's file, so that moving to it costs the owner little. Any thread may call this; it
    /// does nothing when the file exists. An error does no harm: the log then makes the file when it needs it.
    public func prepareNextSegment() throws(WALError) {
        _ = try usableTail()
        try preparation.prepare()
    }

    /// Synchronises and closes the log, and drops its locks.
    public func close() throws(WALError) {
        defer {
            shared.withLock { $0.tail = nil }
            for segment in segments { segment.file.close() }
            segments.removeAll()
            preparation.close()
        }
        if shared.withLock({ $0.tail != nil && $0.failure == nil }) { try synchronize() }
    }

    // MARK: Writing

    private func usableTail() throws(WALError) -> any DiskFile {
        let (tail, failure) = shared.withLock { ($0.tail, $0.failure) }
        if let failure { throw .failedBefore(failure) }
        guard let tail else { throw .closed(directory: path) }
        return tail
    }

    /// Runs a disk call whose failure leaves the disk's content unknown.
    private func decisively<Result>(_ call: () throws(DiskError) -> Result) throws(WALError) -> Result {
        do {
            return try call()
        } catch {
            let refusal = shared.withLock { shared in
                var refusal = error
                if refusal.path == shared.tail?.path { refusal.path = shared.tailPath }
                if shared.failure == nil { shared.failure = refusal }
                return refusal
            }
            throw .disk(refusal)
        }
    }

    /// Synchronises `file`, one call at a time: the system reports a failed write-back to one caller alone, and the
    /// next caller must learn of it from the first.
    private func synchronize(_ file: any DiskFile) throws(WALError) {
        guard options.synchronizes else { return }
        try synchronizing.withLock { _ throws(WALError) in
            if let failure = shared.withLock({ $0.failure }) { throw .failedBefore(failure) }
            try decisively { () throws(DiskError) in try file.synchronize() }
        }
    }

    /// Writes what the encoder holds.
    private func flush() throws(WALError) {
        guard encoder.count > 0 else { return }
        defer { encoder.clear() }
        let tail = try usableTail()
        let bytes = encoder.bytes
        let target = offset
        try decisively { () throws(DiskError) in try tail.write(bytes, at: target) }
        offset += bytes.count
        writtenBytes += bytes.count
    }

    /// Moves to a new segment. The old one is on stable storage before the new one has its name, so only the last
    /// segment of a log can ever be torn.
    private func cut() throws(WALError) {
        let old = try usableTail()
        guard let last = segments.last else { throw .closed(directory: path) }
        let next = try preparation.take()
        var head = RecordEncoder(crc: encoder.crc)
        head.appendChecksum()
        head.append(.metadata, metadata)
        if !hardState.isEmpty { head.append(hardState) }
        let bytes = head.bytes
        // If there is no room even for this, nothing has changed, and the owner may try again.
        do { try next.file.write(bytes, at: 0) } catch {
            preparation.abandon(next)
            throw .disk(error)
        }
        let end = offset
        try decisively { () throws(DiskError) in try old.truncate(to: end) }
        try synchronize(old)
        try synchronize(next.file)

        let name = SegmentName(sequence: last.name.sequence + 1, firstIndex: lastIndex &+ 1)
        try decisively { () throws(DiskError) in try directory.adopt(next, as: name) }
        let path = directory.path(of: name)
        segments.append(Segment(name: name, path: path, file: next.file))
        encoder.crc = head.crc
        offset = bytes.count
        zeroed = 0
        writtenBytes += bytes.count
        shortage = next.shortage
        shared.withLock { shared in
            shared.tail = next.file
            shared.tailPath = path
        }
    }
}
