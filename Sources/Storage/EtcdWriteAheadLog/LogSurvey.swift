import EtcdDisk
import EtcdRaftMessages
import EtcdWireFormat

/// The entries that lead up to a snapshot, and that a ``LogRead`` can still get from the log.
package struct LogSurvey: Sendable {
    /// The index of the first of ``entries``.
    package private(set) var firstIndex: UInt64 = 0
    /// Without gaps, up to the snapshot's index. The first only gives the term before the others.
    package private(set) var entries: [(term: UInt64, bytes: Int)] = []
    private var lowest: UInt64
    private var last: (index: UInt64, term: UInt64) = (0, 0)

    /// Reads the segments from the entry at `index` to the record of `snapshot`.
    package init(from index: UInt64, to snapshot: WALSnapshot, in path: String, on disk: any Disk) throws(WALError) {
        lowest = index
        let directory = LogDirectory(disk: disk, path: path)
        let reader = try directory.reader(directory.segmentsLeft(from: index))
        while let record = try reader.next() {
            if record.type == .entry {
                let entry = try record.decoded(from: reader.path) { bytes throws(WireError) in
                    try Entry(decoding: bytes)
                }
                take(entry, upTo: snapshot.index)
            } else if record.type == .snapshot {
                let found = try record.decoded(from: reader.path) { bytes throws(WireError) in
                    try WALSnapshot(decoding: bytes)
                }
                let isLast = found.index == snapshot.index && found.term == snapshot.term
                // A leader's snapshot has replaced the log.
                if isLast || found.index >= lowest, term(at: found.index) != found.term {
                    (firstIndex, entries) = (found.index, [(found.term, 0)])
                }
                if isLast { return }
            }
        }
        throw .noSegment(directory: path, index: snapshot.index)
    }

    private func term(at index: UInt64) -> UInt64? {
        index >= firstIndex && index - firstIndex < entries.count ? entries[Int(index - firstIndex)].term : nil
    }

    private mutating func take(_ entry: Entry, upTo end: UInt64) {
        // A forced cluster replaces entries within their term, and a read could not tell them apart.
        if entry.index <= last.index, entry.term <= last.term { lowest = max(lowest, last.index) }
        last = (entry.index, entry.term)
        guard entry.index <= end else { return }
        if entry.index > max(lowest, firstIndex), term(at: entry.index - 1) != nil, firstIndex >= lowest {
            entries.removeSubrange(Int(entry.index - firstIndex)...)
        } else {
            firstIndex = entry.index
            entries.removeAll(keepingCapacity: true)
        }
        entries.append((entry.term, entry.data.count))
    }
}
