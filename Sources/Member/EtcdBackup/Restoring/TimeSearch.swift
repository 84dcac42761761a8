import EtcdGoText

/// Finds the places in a line at which its entries' dates pass a time. There are several if a clock was wrong, and a place is wide if
/// the entries there are not dated well. The order of the log is never in doubt.
struct TimeSearch {
    /// The state at the time is one of those from `from` to `to`, if the clock was right there.
    struct Crossing {
        var from: Moment
        var to: Moment
        /// Whether no later entry is known, so that more may have happened before the time.
        var isOpenEnded = true
        /// Why the entries after it cannot be read.
        var problem: BackupError?
    }

    private let time: Int64
    private(set) var crossings: [Crossing] = []
    /// The date of the entry that has ended the last crossing; nil while the entries are before the time.
    private var endedBy: Int64? = .min
    private var moment = Moment()
    /// The last entry that may have changed the state.
    private var lastChange = Moment()

    init(for time: Int64) { self.time = time }

    /// Reads the headers of all files after the line's first base, and the entries of the few that matter.
    init(for time: Int64, in contents: LineContents, _ archive: BackupArchive) throws {
        self.init(for: time)
        var search = self
        var next = contents.bases.first
        while let base = next {
            search.take(base.end, times: base.end.time...base.end.time, changesState: true)
            var walk = LogWalk(archive, contents.line, after: base.end.index)
            do {
                next = nil
                _ = try walk.run(archive.files(of: contents.line), skips: { search.skips($0) }) { record in
                    let moment = Moment(index: record.index, revision: record.revision, time: record.time)
                    search.take(moment, times: record.times, changesState: record.changesState)
                    return true
                }
            } catch let error as BackupError {
                if search.endedBy == nil { search.crossings[search.crossings.count - 1].problem = error }
                next = contents.bases.first { $0.end.index > walk.index }
            }
        }
        self = search
    }

    /// Takes a whole file by its header, if its entries cannot show more than that.
    private mutating func skips(_ header: BackupHeader) -> Bool {
        let times = header.times(after: moment.time)
        let isBefore = times.upperBound <= time && !Self.stepsBack(to: header.end.time, from: times.upperBound)
        let isAfter =
            times.lowerBound > time && endedBy.map { !Self.stepsBack(to: times.lowerBound, from: $0) } ?? false
        guard isBefore || isAfter else { return false }
        take(header.end, times: header.end.time...header.end.time, changesState: true)
        return true
    }

    private static func stepsBack(to date: Int64, from earlier: Int64) -> Bool {
        date < earlier && UInt64(bitPattern: earlier &- date) > UInt64(ClockSteps.skew)
    }

    /// Takes the next entry, which was committed within `times`.
    mutating func take(_ next: Moment, times: ClosedRange<Int64>, changesState: Bool) {
        moment = Moment(index: next.index, revision: max(moment.revision, next.revision), time: next.time)
        defer { if changesState { lastChange = moment } }
        let last = crossings.count - 1
        if let ended = endedBy {
            if next.time <= time {
                crossings.append(Crossing(from: moment, to: moment))
                endedBy = nil
            } else if last >= 0, Self.stepsBack(to: next.time, from: ended) {
                // The clock may have been ahead, and what it dated later than the time may be earlier.
                if lastChange.index > crossings[last].to.index { crossings[last].to = lastChange }
                endedBy = next.time
            }
        } else if next.time <= time, !Self.stepsBack(to: next.time, from: crossings[last].from.time) {
            crossings[last] = Crossing(from: moment, to: moment)
        } else {
            if next.time > time, crossings[last].problem == nil { crossings[last].isOpenEnded = false }
            if times.lowerBound > time { endedBy = next.time } else if changesState { crossings[last].to = moment }
        }
    }
}

extension BackupCatalog {
    /// The line and the entry that `time` names. Refuses unless there is just one, in the line `number` or in all.
    func place(at time: Int64, number: Int?, _ archive: BackupArchive) throws -> (LineContents, UInt64) {
        let searched = try lines(numbered: number)
        let (ancestry, ends) = (Ancestry(lines.map(\.end)), searched.map(\.end))
        // The end of a line is no candidate if its history goes on in one that had begun by then.
        let begun = searched.filter { $0.bases.first.map { $0.end.time <= time } ?? false }
        let passed = begun.flatMap { ancestry.ancestors(of: $0.end, among: ends) }.map(\.line.number)
        var found: [(contents: LineContents, crossing: TimeSearch.Crossing)] = []
        for contents in searched {
            var crossings = try TimeSearch(for: time, in: contents, archive).crossings
            if contents.isUnreadable, contents.end.start.time <= time {
                crossings = [.init(from: contents.end.start, to: contents.end.start, problem: contents.problems.first)]
            }
            for crossing in crossings where !crossing.isOpenEnded || !passed.contains(contents.line.number) {
                // Two lines of one history overlap while encryption is turned on or off.
                let isRepeated = found.contains {
                    ($0.crossing.from.index, $0.crossing.to.index) == (crossing.from.index, crossing.to.index)
                        && !$0.crossing.isOpenEnded && ancestry.tips(among: [$0.contents.end, contents.end]).count == 1
                }
                if !isRepeated { found.append((contents, crossing)) }
            }
        }
        let text = GoTime.text(time)
        guard let (contents, crossing) = found.first else {
            let problems = searched.flatMap(\.problems).map(\.description)
            throw refusal((problems + ["there is no usable base at or before \(text)"]).joined(separator: "\n"))
        }
        guard found.count == 1, crossing.to.index == crossing.from.index else {
            let reason =
                ancestry.tips(
                    among: searched.filter { one in found.contains { $0.contents.line == one.line } }.map(\.end)
                ).count > 1
                ? "several timelines could have \(text); choose one with --timeline, or a state:"
                : "\(text) does not name one state: a clock was wrong, or entries were applied late. Choose one:"
            let choices = found.map { $0.crossing.choice(inLine: $0.contents.line.number) }
            throw BackupError.refused(([reason] + choices).joined(separator: "\n  "))
        }
        // An idle cluster and a lost file look alike.
        guard !crossing.isOpenEnded || crossing.from.time == time else {
            let reason = crossing.problem.map { "\($0)" } ?? "line \(contents.line.number) ends before \(text)"
            throw BackupError.refused(contents.isUnreadable ? reason : "\(reason)\n\(contents.offer(crossing.from))")
        }
        return (contents, crossing.from.index)
    }
}

extension TimeSearch.Crossing {
    fileprivate func choice(inLine number: Int) -> String {
        let first = "--timeline \(number) --at-index \(from.index): \(from)"
        return to.index == from.index ? first : "\(first), or any up to --at-index \(to.index): \(to)"
    }
}
