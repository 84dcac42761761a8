import EtcdInvariants
import EtcdRaft
import EtcdRaftMessages
import EtcdWriteAheadLog

/// The entries that are no longer in memory and that the WAL still has, and their way to followers that lag. It belongs to Raft's
/// side of the member: it knows their terms, and asks its owner for each read.
final class WALArchive: LogArchive {
    /// Entries of one term that were dropped together.
    private struct Span {
        var last: UInt64
        var term: UInt64
    }

    /// What one follower is sent.
    private struct Feed {
        /// The first of `entries`, or of the next read.
        var next: UInt64
        var entries: ArraySlice<Entry> = []
        var position: LogRead.Position?
        var isWanted = false
    }

    private let readBytes: Int
    /// The first only gives the index and the term before the oldest entry.
    private var spans: [Span] = []
    private var feeds: [UInt64: Feed] = [:]
    private var reading: Set<UInt64> = []
    /// Every purge was told to leave the entries from here on. Older ones may still be there.
    private var keptFrom: UInt64 = 0
    /// Whether the last read has failed for entries that were to be kept, as on a disk that is short of room.
    private(set) var hasFailed = false

    /// - Parameter readBytes: the bytes of one read. The next begins when Raft has sent them, so its window sets the pace.
    init(readBytes: Int) { self.readBytes = readBytes }

    /// The oldest entry; nil if there is none.
    var firstIndex: UInt64? { spans.count > 1 ? spans[0].last + 1 : nil }

    /// Adds the entries after `previous`, which have these `terms`.
    func add(_ terms: some Sequence<UInt64>, after previous: (index: UInt64, term: UInt64)) {
        if spans.last?.last != previous.index { spans = [Span(last: previous.index, term: previous.term)] }
        for (index, term) in zip((previous.index + 1)..., terms) {
            if index == previous.index + 1 || spans.last?.term != term { spans.append(Span(last: 0, term: term)) }
            spans[spans.count - 1].last = index
        }
        // A new member gets a snapshot: the store need not be what the log makes.
        forget(through: 1)
    }

    func forget(through index: UInt64) {
        guard let first = spans.first, first.last < index else { return }
        spans.removeAll { $0.last < index }
        if let next = spans.first, next.last > index {
            spans.insert(Span(last: index, term: next.term), at: 0)
        }
    }

    /// A purge may remove the entries before `index`.
    func notePurge(before index: UInt64) { keptFrom = max(keptFrom, index) }

    private func span(with index: UInt64) -> Span? {
        guard let first = spans.first, index >= first.last else { return nil }
        return spans.first { $0.last >= index }
    }

    func term(of index: UInt64) -> UInt64? { span(with: index)?.term }

    func take(from index: UInt64, for member: UInt64, maximumSize: UInt64) -> [Entry] {
        var feed = feeds[member].flatMap { $0.next == index ? $0 : nil } ?? Feed(next: index)
        let entries = Array(feed.entries.prefix(feed.entries.countFitting(maximumSize)))
        feed.entries = entries.count < feed.entries.count ? feed.entries.dropFirst(entries.count) : []
        feed.next += UInt64(entries.count)
        feed.isWanted = feed.entries.isEmpty
        feeds[member] = feed
        return entries
    }

    var isFeeding: Bool { !feeds.isEmpty }

    /// The reads to begin now, each to be reported to ``finish(_:for:_:)``. A member is forgotten unless it still `lags`.
    func nextReads(lags: (UInt64) -> Bool) -> [(member: UInt64, read: LogRead)] {
        feeds = feeds.filter { lags($0.key) }
        return feeds.sorted { $0.key < $1.key }.compactMap { member, feed in
            guard feed.isWanted, let span = span(with: feed.next), reading.insert(member).inserted else { return nil }
            return (member, LogRead(feed.next...span.last, term: span.term, upTo: readBytes, from: feed.position))
        }
    }

    /// Without a `result` those entries are given up, and Raft sends a snapshot.
    func finish(_ read: LogRead, for member: UInt64, _ result: (entries: [Entry], end: LogRead.Position)?) {
        let wasReading = reading.remove(member) != nil
        invariant(wasReading, "a read of the WAL ends that has not begun")
        hasFailed = result == nil && read.indexes.lowerBound >= keptFrom
        guard let result, let last = result.entries.last else {
            feeds[member] = nil
            return forget(through: read.indexes.upperBound)
        }
        invariant(
            result.entries[0].index == read.indexes.lowerBound && last.term == read.term,
            "the WAL has given other entries")
        guard var feed = feeds[member], feed.next == read.indexes.lowerBound else { return }
        (feed.entries, feed.position, feed.isWanted) = (result.entries[...], result.end, false)
        feeds[member] = feed
    }
}
