import EtcdChecksum
import EtcdDataDirectory
import EtcdDisk
import EtcdWireFormat

/// Finds out how early an entry that is applied now may have been committed. Entries have no time of their own, and a member that
/// catches up or replays its log applies them long after. `now` is in milliseconds of the monotonic clock.
struct EntryDates {
    /// What a member knows about its cluster while it leads.
    struct Contact {
        var term: UInt64
        var commit: UInt64
        /// A new leader does not know how far its predecessors have committed until it has committed an entry itself.
        var hasCommitted = true
    }

    /// The last time at which the next entry was seen not to be committed.
    private struct Horizon {
        private(set) var time: Int64?
        /// A later sight, which counts once the entries through `commit` are applied.
        private var pending: (commit: UInt64, time: Int64)?

        mutating func see(commit: UInt64, applied: UInt64, now: Int64) {
            pass(applied)
            if pending == nil { pending = (commit, now) }
            pass(applied)
        }

        mutating func pass(_ applied: UInt64) {
            guard let next = pending, next.commit <= applied else { return }
            (time, pending) = (next.time, nil)
        }
    }

    /// An entry that is applied within this time is dated well. It is the election timeout: no member notices a shorter absence.
    var tolerance: Int64 = 1_000
    private var unbroken: (since: Int64, until: Int64)?
    /// By the leader's confirmation, or by leading for long enough to have learnt of a successor.
    private var settled = Horizon()
    /// A leader commits the entries of its term itself.
    private var leading = (term: UInt64(0), horizon: Horizon())

    mutating func note(_ contact: Contact?, applied: UInt64, now: Int64) {
        guard let contact else { return unbroken = nil }
        let since = unbroken.flatMap { now - $0.until < tolerance / 2 ? $0.since : nil } ?? now
        unbroken = (since, now)
        if contact.hasCommitted, now - since >= tolerance {
            settled.see(commit: contact.commit, applied: applied, now: now)
        }
        if leading.term != contact.term { leading = (contact.term, Horizon()) }
        leading.horizon.see(commit: contact.commit, applied: applied, now: now)
    }

    mutating func confirm(commit: UInt64, applied: UInt64, askedAt: Int64) {
        settled.see(commit: commit, applied: applied, now: askedAt)
    }

    /// ``BackupRecord/notBefore`` for an entry that is applied at `time`, in nanoseconds since 1970.
    mutating func notBefore(index: UInt64, term: UInt64, now: Int64, time: Int64) -> Int64? {
        settled.pass(index - 1)
        leading.horizon.pass(index - 1)
        guard let seen = (term == leading.term ? leading.horizon.time : nil) ?? settled.time else { return 0 }
        return now - seen > tolerance ? time &- (now - seen) &* 1_000_000 : nil
    }
}

/// When entries that are not in the backup yet were committed. It outlasts a restart in `member/backup-dates`, so that they are
/// not dated by their replay.
package struct KnownDates: Equatable, Sendable {
    struct Run: Equatable {
        var indexes: ClosedRange<UInt64>
        /// That of the last entry. A forced cluster may have entries of a later one in their place.
        var term: UInt64
        var times: ClosedRange<Int64>

        mutating func add(_ next: Run) {
            (indexes, term) = (indexes.lowerBound...next.indexes.upperBound, next.term)
            times = min(times.lowerBound, next.times.lowerBound)...max(times.upperBound, next.times.upperBound)
        }
    }

    /// As many as fit into a small file. Beyond it neighbours are joined, and their entries are dated less well.
    private static let maximumRuns = 280
    private static let name = "backup-dates"

    private var runs: ArraySlice<Run> = []

    package init() {}

    init(_ all: [Run]) {
        let size = all.count / Self.maximumRuns + 1
        for (position, run) in all.enumerated() {
            if position % size == 0 { runs.append(run) } else { runs[runs.count - 1].add(run) }
        }
    }

    /// Empty if there is no such file, or it is not intact.
    package init(in member: String, on disk: any Disk) {
        let bytes = SmallFile(Self.name, in: member, on: disk).read() ?? []
        var numbers: [UInt64] = []
        try? bytes.withUnsafeBytes {
            var reader = WireReader($0)
            while let tag = try reader.next() { numbers.append(try reader.varint(tag)) }
        }
        for start in stride(from: 0, to: numbers.count - 4, by: 5) {
            let (earliest, latest) = (Int64(bitPattern: numbers[start + 3]), Int64(bitPattern: numbers[start + 4]))
            guard numbers[start] <= numbers[start + 1], earliest <= latest else { break }
            runs.append(
                Run(indexes: numbers[start]...numbers[start + 1], term: numbers[start + 2], times: earliest...latest))
        }
        if encoded != bytes { runs = [] }
    }

    private var encoded: [UInt8] {
        var writer = WireWriter()
        for run in runs {
            let times = [run.times.lowerBound, run.times.upperBound].map(UInt64.init(bitPattern:))
            for number in [run.indexes.lowerBound, run.indexes.upperBound, run.term] + times {
                writer.alwaysVarint(1, number)
            }
        }
        let checksum = CRC32C.update(0, writer.bytes)
        writer.alwaysVarint(2, UInt64(checksum))
        return writer.bytes
    }

    package var isEmpty: Bool { runs.isEmpty }

    package func write(in member: String, on disk: any Disk) throws(DiskError) {
        try SmallFile(Self.name, in: member, on: disk).write(encoded)
    }

    /// Entries must be asked for in order.
    mutating func times(index: UInt64, term: UInt64) -> ClosedRange<Int64>? {
        while let run = runs.first, run.indexes.upperBound < index { runs.removeFirst() }
        return runs.first.flatMap { $0.indexes.contains(index) && term <= $0.term ? $0.times : nil }
    }
}
