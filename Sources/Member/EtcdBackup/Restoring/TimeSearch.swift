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

    /// An entry is dated before an earlier one. Nothing shows which clock was wrong, or by how much: the pause between the two
    /// hides a part of the difference.
    struct Step {
        var line: Int
        /// The last state by the earlier clock, with the latest time that this is known to have shown.
        var before: Moment
    }

    /// How far around a step times are in doubt, in nanoseconds: the pause of a reboot or a repair. All entries so near to the
    /// time are read.
    private static let reach: Int64 = 3_600_000_000_000

    private let time: Int64
    private let line: Int
    /// The step that puts the time in doubt.
    private(set) var step: Step?
    /// What a step at the next entry would be.
    private var latest: Step?
    /// The same for the end of the line that this one continues, until the entries have come so far.
    private var inherited: Step?
    private(set) var crossings: [Crossing] = []
    /// The date of the entry that has ended the last crossing; nil while the entries are before the time.
    private var endedBy: Int64? = .min
    private var moment = Moment()
    /// Nil while a change has had no recorded revision; a moment then has 0.
    private var revision: Int64? = 0

    /// Goes on from the search of the line before it in its history.
    init(for time: Int64, line: Int = 1, after parent: TimeSearch? = nil) {
        (self.time, self.line) = (time, line)
        (step, inherited, endedBy) = (parent?.step, parent?.inherited ?? parent?.latest, parent?.endedBy ?? .min)
    }

    /// Reads the headers of all files after the line's first base, and the entries of those that matter.
    init(for time: Int64, in contents: LineContents, after parent: TimeSearch?, _ archive: BackupArchive) throws {
        self.init(for: time, line: contents.line.number, after: parent)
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
        let isBefore = isLongPast(times.upperBound) && !Self.precedes(header.end.time, times.upperBound)
        let isAfter = endedBy != nil && isFarAhead(times.lowerBound)
        guard isBefore || isAfter else { return false }
        take(header.end, times: header.end.time...header.end.time, changesState: true)
        return true
    }

    private static func precedes(_ date: Int64, _ other: Int64, by margin: Int64 = ClockSteps.skew) -> Bool {
        Int128(other) - Int128(date) > margin
    }

    private func isLongPast(_ date: Int64) -> Bool { Self.precedes(date, time, by: Self.reach) }

    private func isFarAhead(_ date: Int64) -> Bool {
        Self.precedes(time, date, by: Self.reach) && !Self.precedes(date, endedBy ?? .min)
    }

    private mutating func watchClock(_ times: ClosedRange<Int64>) {
        if let end = inherited, moment.index >= end.before.index {
            if end.before.time > latest?.before.time ?? .min { latest = end }
            inherited = nil
        }
        var shown = max(latest?.before.time ?? .min, times.lowerBound)
        if Self.precedes(moment.time, shown) {
            if !isFarAhead(moment.time), shown > step?.before.time ?? .min { step = latest }
            shown = times.lowerBound
        } else if let old = step?.before.time, isLongPast(old), (old...time).contains(moment.time) {
            step = nil
        }
        latest = Step(line: line, before: Moment(index: moment.index, revision: moment.revision, time: shown))
    }

    /// Takes the next entry, which was committed within `times`.
    mutating func take(_ next: Moment, times: ClosedRange<Int64>, changesState: Bool) {
        if next.revision > 0 { revision = next.revision } else if changesState { revision = nil }
        moment = Moment(index: next.index, revision: revision ?? 0, time: next.time)
        watchClock(times)
        let last = crossings.count - 1
        if next.time <= time {
            let previous = endedBy.take() == nil ? crossings.removeLast() : nil
            var crossing = Crossing(from: moment, to: moment)
            // Its writer could not compare its clock yet, which may be behind. Only the next entry that is dated well vouches for it.
            if let previous, times.lowerBound == 0, !isLongPast(next.time),
                changesState || previous.from.index != previous.to.index
            {
                crossing.from = previous.from
            }
            crossings.append(crossing)
        } else if endedBy == nil {
            if crossings[last].problem == nil { crossings[last].isOpenEnded = false }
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
        func continues(_ later: LineContents, _ earlier: LineContents) -> Bool {
            later.line == earlier.line || !ancestry.ancestors(of: later.end, among: [earlier.end]).isEmpty
        }
        var searches: [Int: TimeSearch] = [:]
        for contents in lines
        where number == nil || searched.contains(where: { continues($0, contents) || continues(contents, $0) }) {
            let parent = predecessor(of: contents).flatMap { searches[$0.line.number] }
            searches[contents.line.number] = try TimeSearch(for: time, in: contents, after: parent, archive)
        }
        for contents in searched {
            var crossings = searches[contents.line.number]?.crossings ?? []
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
            throw refusal(
                (problems + ["there is no usable base snapshot at or before \(text)"]).joined(separator: "\n"))
        }
        let step = lines.filter { continues($0, contents) }.compactMap { searches[$0.line.number]?.step }.first
        guard found.count == 1, step == nil, crossing.to.index == crossing.from.index else {
            let reason =
                ancestry.tips(
                    among: searched.filter { one in found.contains { $0.contents.line == one.line } }.map(\.end)
                ).count > 1
                ? "several timelines could have \(text); choose one with --timeline, or a state:"
                : "\(text) does not name one state: a clock was wrong, or entries were applied late. Choose one:"
            var choices = found.map { $0.crossing.choice(inLine: $0.contents.line.number) }
            if let step {
                let choice = TimeSearch.Crossing(from: step.before, to: step.before).choice(inLine: step.line)
                choices.append("\(choice), after which the dates step back; or any between these")
            }
            throw BackupError.refused(([reason] + choices).joined(separator: "\n  "))
        }
        for other in searched where !continues(other, contents) && !continues(contents, other) {
            if time <= other.end.end.time, other.hadBegun(by: .time(time), among: lines) {
                throw refusal("several timelines could have \(text); choose one with --timeline")
            }
            // A history is as old as its fork, however late its own line began.
            guard let fork = other.end.lastEntry(sharedWith: contents.end), fork < crossing.from.index else { continue }
            throw refusal(
                "several timelines could have \(text): \(contents.line.number) and \(other.line.number) have one history "
                    + "only up to --at-index \(fork); choose one with --timeline")
        }
        // An idle cluster and a lost file look alike.
        guard !crossing.isOpenEnded || crossing.from.time == time else {
            let reason = crossing.problem.map { "\($0)" } ?? "timeline \(contents.line.number) ends before \(text)"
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
