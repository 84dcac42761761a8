import EtcdDataDirectory
import EtcdLineage
import EtcdMembership
import EtcdRaftMessages
import EtcdWireFormat
import Synchronization

/// The entries that a member has applied lately, with their times. The member's loop adds to it and never waits for the backup:
/// when it is full, the oldest go, whether they were shipped or not.
///
/// Any thread may call it. `now` is in milliseconds of the monotonic clock.
package final class BackupJournal: Sendable {
    /// The member at the end of its last turn.
    package struct Status: Sendable {
        /// The last applied entry, and the store's revision.
        package var index: UInt64 = 0
        package var revision: Int64 = 0
        package var isLeader = false
        /// Whether the cluster has no other member.
        package var isAlone = false

        package init(index: UInt64 = 0, revision: Int64 = 0, isLeader: Bool = false, isAlone: Bool = false) {
            (self.index, self.revision, self.isLeader, self.isAlone) = (index, revision, isLeader, isAlone)
        }
    }

    private struct Block {
        var last: UInt64
        var began: Int64
        var writer: WireWriter

        /// With what the allocator and the list take for it.
        var cost: Int { writer.bytes.count + 256 }
    }

    private struct State {
        var status = Status()
        /// Those before `start` are dropped.
        var blocks: [Block] = []
        var start = 0
        var bytes = 0
        /// The index of the oldest entry that is kept, or of the next one.
        var first: UInt64 = 1
        /// The revision after the last recorded entry.
        var revision: Int64 = 0
        /// Everything up to here can be restored.
        var safe: UInt64 = 0
        /// Since when the member has had changes that are neither safe nor here.
        var lostSince: Int64?
        /// Since when a file is known to be unusable that the newest state needs.
        var brokenSince: Int64?
        var history = Lineage(origin: nil)
        var dates = EntryDates()
        /// The bytes of entries after which the backup's side is woken; 0 while it has nothing to write.
        var bytesUntilNews = 0

        /// The position of the first block that ends after `index`.
        func position(after index: UInt64) -> Int {
            var (low, high) = (start, blocks.count)
            while low < high {
                let middle = (low + high) / 2
                if blocks[middle].last > index { high = middle } else { low = middle + 1 }
            }
            return low
        }

        func began(after index: UInt64) -> Int64? {
            let position = position(after: index)
            return position < blocks.count ? blocks[position].began : nil
        }

        /// Gives back the room of a block that takes no more entries, so that its cost is true.
        mutating func trimLastBlock() {
            guard let bytes = blocks.last?.writer.bytes, bytes.capacity > bytes.count + bytes.count / 8 + 64 else {
                return
            }
            blocks[blocks.count - 1].writer = WireWriter(appendingTo: bytes.withUnsafeBytes { [UInt8]($0) })
        }

        mutating func dropOldest() {
            if blocks[start].last > safe { lostSince = lostSince ?? blocks[start].began }
            first = blocks[start].last + 1
            bytes -= blocks[start].cost
            blocks[start].writer = WireWriter()
            start += 1
            guard start > blocks.count / 2 else { return }
            blocks.removeFirst(start)
            start = 0
        }

        /// The member has come to `index` without applying entries: at its start, or by a snapshot.
        mutating func restart(after index: UInt64, now: Int64) {
            lostSince = lostSince ?? began(after: safe) ?? now
            (blocks, start, bytes, first, revision) = ([], 0, 0, index + 1, 0)
            status.index = index
        }
    }

    private let state: Mutex<State>
    private let pace: BackupPace
    private let timeOfDay: @Sendable () -> Int64
    private let wake: @Sendable () -> Void

    /// `timeOfDay` returns nanoseconds since 1970. `wake` is called when there is news for the ``Shipper``: its first entry to write,
    /// enough for a file, or a change of the leadership.
    package init(
        pace: BackupPace, now: Int64, timeOfDay: @escaping @Sendable () -> Int64,
        wake: @escaping @Sendable () -> Void = {}
    ) {
        self.pace = pace
        self.timeOfDay = timeOfDay
        self.wake = wake
        state = Mutex(State(lostSince: now))
    }

    // MARK: The member's side

    /// Adds an entry that was just applied. It is dated now, which is never before it was committed.
    /// - Parameters:
    ///   - revision: the store's revision after it, or 0 if that is not known.
    ///   - history: the member's, with this entry.
    ///   - flaws: see ``BackupRecord/flaws``.
    ///   - effect: given the revision before it, the checksum of what it wrote.
    package func record(
        _ entry: Entry, revision: Int64, history: Lineage, flaws: PatchFlaws? = nil, now: Int64,
        effect: (Int64) -> UInt32?
    ) {
        var record = BackupRecord(index: entry.index, term: entry.term, type: entry.type, time: timeOfDay())
        (record.revision, record.flaws) = (revision, flaws)
        let isNews = state.withLock { state in
            if entry.index != state.status.index + 1 {
                state.restart(after: entry.index - 1, now: now)
                state.history = history
            }
            if state.history.forcing != history.forcing { state.history = history }
            state.history.note(entry)
            record.notBefore = state.dates.notBefore(index: entry.index, term: entry.term, now: now, time: record.time)
            if revision > 0, state.revision > 0 { record.effect = effect(state.revision) }
            let size = entry.data.count + BackupRecord.overhead
            let used = state.blocks.last?.writer.bytes.count ?? 0
            let isFull = used + size > pace.blockBytes
            // A block's entries count as equally old.
            if isFull || state.blocks.last.map({ now - $0.began > pace.interval / 8 }) ?? true {
                let capacity = isFull && size < pace.blockBytes / 8 ? pace.blockBytes : size
                state.trimLastBlock()
                state.blocks.append(Block(last: entry.index, began: now, writer: WireWriter(capacity: capacity)))
            } else {
                state.bytes -= state.blocks[state.blocks.count - 1].cost
            }
            let open = state.blocks.count - 1
            entry.data.withUnsafeBytes {
                record.data = $0
                record.encode(into: &state.blocks[open].writer)
            }
            state.blocks[open].last = entry.index
            state.bytes += state.blocks[open].cost
            (state.status.index, state.revision) = (entry.index, revision)
            state.status.revision = max(state.status.revision, revision)
            // However large entries are, the one before stays: it shows that the newest continues the backup.
            while state.bytes > pace.journalBytes, state.start < state.blocks.count - 2 { state.dropOldest() }
            state.bytesUntilNews -= size
            defer { if state.bytesUntilNews < 0 { state.bytesUntilNews = .max } }
            return state.bytesUntilNews < 0
        }
        if isNews { wake() }
    }

    /// A turn has ended.
    /// - Parameter commit: the cluster's commit index and its term, while the member leads.
    /// - Parameter hasCommitted: whether that is the index of an entry of this term.
    package func note(
        _ status: Status, history: Lineage, commit: (index: UInt64, term: UInt64)?, hasCommitted: Bool = true,
        electionTimeout: Int64, now: Int64
    ) {
        let contact = commit.map { EntryDates.Contact(term: $0.term, commit: $0.index, hasCommitted: hasCommitted) }
        let isNews = state.withLock { state in
            let isNews = status.index != state.status.index || status.isLeader != state.status.isLeader
            // Sharing its array would cost a copy in every turn.
            if state.history != history { state.history = history }
            state.dates.tolerance = electionTimeout
            state.dates.note(contact, applied: status.index, now: now)
            if status.index != state.status.index { state.restart(after: status.index, now: now) }
            state.status = status
            return isNews
        }
        if isNews { wake() }
    }

    /// The leader has confirmed that no entry after `commit` was committed when the member asked.
    package func note(commit: UInt64, askedAt: Int64) {
        state.withLock { $0.dates.confirm(commit: commit, applied: $0.status.index, askedAt: askedAt) }
    }

    // MARK: The backup's side

    package var status: Status { state.withLock { $0.status } }

    /// The member's history up to an entry that it has applied.
    func history(through index: UInt64) -> Lineage { state.withLock { $0.history.at(index) } }

    /// The member's state now.
    var moment: Moment {
        let status = status
        return Moment(index: status.index, revision: status.revision, time: timeOfDay())
    }

    /// The blocks from the one that holds `index`: through `last`, and then until they have `limit` more bytes. Nil if `index` was
    /// dropped. Without `index`, the last few.
    package func blocks(from index: UInt64?, through last: UInt64, limit: Int = 0) -> [[UInt8]]? {
        state.withLock { state in
            if let index, index < state.first { return nil }
            var position =
                index.map { state.position(after: $0 - 1) } ?? max(state.start, state.position(after: last) - 16)
            var (found, left, reached): ([[UInt8]], Int, UInt64) = ([], limit, 0)
            while position < state.blocks.count, reached < last || left > 0 {
                found.append(state.blocks[position].writer.bytes)
                reached = state.blocks[position].last
                if reached > last { left -= state.blocks[position].writer.bytes.count }
                position += 1
            }
            return found
        }
    }

    /// Since when the entry after `index` has waited, and whether `bytes` or more wait. Nil if there is none. The caller is woken
    /// when either changes.
    func backlog(after index: UInt64, bytes: Int) -> (since: Int64, isLarge: Bool)? {
        state.withLock { state in
            state.bytesUntilNews = 0
            guard state.status.index > index else { return nil }
            state.bytesUntilNews = .max
            guard index + 1 >= state.first, let since = state.began(after: index) else { return (.min / 2, true) }
            var left = bytes
            for block in state.blocks[state.position(after: index)...] {
                left -= block.writer.bytes.count
                if left <= 0 { break }
            }
            if left > 0 { state.bytesUntilNews = left }
            return (since, left <= 0)
        }
    }

    /// The state after `index` can be restored; with nil, none is known to be.
    func markSafe(_ index: UInt64?, now: Int64) {
        state.withLock { state in
            guard let index else { return state.lostSince = state.lostSince ?? state.began(after: state.safe) ?? now }
            state.safe = index
            if index + 1 >= state.first { state.lostSince = nil }
            // Safe entries only show that the next ones continue the line. They leave room for the buffers of uploads.
            let kept = state.blocks[state.position(after: index)...].reduce(pace.journalBytes / 2) { $0 + $1.cost }
            while state.start < state.blocks.count - 2, state.bytes - state.blocks[state.start].cost >= kept {
                state.dropOldest()
            }
        }
    }

    /// See ``Upkeep/isBroken``.
    package func note(isBroken: Bool, now: Int64) {
        state.withLock { $0.brokenSince = isBroken ? $0.brokenSince ?? now : nil }
    }

    /// Whether the state after `index` is known to be restorable.
    package func isSafe(_ index: UInt64) -> Bool {
        state.withLock { $0.lostSince == nil && $0.brokenSince == nil && $0.safe >= index }
    }

    /// For how long the oldest change that is not known to be restorable has been applied, in milliseconds; 0 if there is none.
    package func age(now: Int64) -> Int64 {
        let since = state.withLock { [$0.brokenSince, $0.lostSince ?? $0.began(after: $0.safe)] }.compactMap(\.self)
            .min()
        return since.map { max(1, now - $0) } ?? 0
    }
}
