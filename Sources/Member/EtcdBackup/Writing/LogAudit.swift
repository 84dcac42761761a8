/// Reads back the files that lead from the newest base to a line's end: each once, and again if its length changes.
struct LogAudit {
    enum Step {
        case read(BackupFile)
        /// No usable file has this entry.
        case hole(UInt64)
    }

    private var whole: [BackupFile: (size: Int, last: UInt64)] = [:]
    /// The last entry that the listing must have; nil once it is audited.
    private var end: UInt64?
    /// A listing can miss both a file and the one that it is being merged into, so it takes two to show a hole.
    private var suspected: UInt64?

    mutating func willList(through index: UInt64) { end = index }

    mutating func note(_ file: BackupFile, size: Int, last: UInt64) { whole[file] = (size, last) }

    /// Log files after the one from `settled` are left for later: most of them are merged first.
    mutating func next(in files: LineFiles, after index: UInt64, settled: UInt64, without unusable: Set<BackupFile>)
        -> Step?
    {
        guard let last = end.take() else { return nil }
        whole = whole.filter { files.sizes[$0.key] == $0.value.size }
        var (merged, logs, next) = (files.merged[...], files.logs[...], index + 1)
        while next <= last {
            (merged, logs) = (merged.drop { $0.last < next }, logs.drop { $0.last < next })
            let spans = merged.prefix { $0.first <= next }.filter { next <= $0.last } + logs.prefix { $0.first <= next }
            guard let span = spans.first(where: { !unusable.contains($0.file) && whole[$0.file]?.last ?? .max >= next })
            else {
                defer { suspected = next }
                return suspected == next ? .hole(next) : nil
            }
            guard let known = whole[span.file] else {
                if span.level == 0, span.first > settled { break }
                end = last
                return .read(span.file)
            }
            next = known.last + 1
        }
        suspected = nil
        return nil
    }
}
