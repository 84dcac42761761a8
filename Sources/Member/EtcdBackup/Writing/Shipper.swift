import EtcdDataDirectory
import EtcdInvariants

/// Decides when a member writes entries to the backup, and to which line. Every member runs one.
///
/// The store is the only arbiter. A log file is named after its first entry and created only if that name is free, so the files of a
/// line form one chain, whoever writes them. The leader writes; another member does when it sees that entries stay away, and stops
/// when somebody else was faster. After any doubt, such as a lost response, a shipper reads the line's end and compares it with its
/// journal. If no line can be continued, it begins a new one.
///
/// Its owner repeats: ``next(now:)``, carry that out, ``finish(_:now:)``. Times are milliseconds of the monotonic clock.
package struct Shipper {
    package enum Action: Sendable {
        /// Do a linearizable read.
        case confirm
        case store(Request)
    }

    /// Carried out by ``BackupArchive/perform(_:)``.
    package enum Request: Sendable {
        case survey(from: Int)
        case look(LineEnd)
        case begin(BackupLine)
        case append(BackupLine, BackupHeader, blocks: [[UInt8]])
    }

    package enum Outcome: Sendable {
        case confirmed(Bool)
        case surveyed([LineEnd], next: Int)
        case looked(LineEnd)
        /// The file's size; nil if its name was taken.
        case created(Int?)
        case lineIsGone
        case failed(String)
    }

    /// What ``Upkeep`` needs to know.
    package struct Position: Equatable, Sendable {
        package var line: BackupLine
        /// The line is known to hold this member's history up to here.
        package var end: Moment
        package var isWriter: Bool
        /// False for the line that the member would go on from, while it cannot begin the next. Files only expire there.
        package var isContinued = true
        var history: Lineage?
        var odometer = Odometer()
    }

    private struct Survey {
        var ends: [LineEnd]
        var next: Int
        var isWhole: Bool
        var startedAt: Int64
        /// Whether the member has since applied all that its cluster had committed.
        var isConfirmed = false
    }

    /// Whether entries are written without delay, because the member stops.
    package var isFlushing = false
    /// For the openings of the member's lines.
    package var restoredFrom: RestoreMark?
    package private(set) var position: Position?
    /// The newest revision that is known to be restorable.
    package private(set) var safeRevision: Int64 = 0
    private var notes: [BackupNote] = []

    private let journal: BackupJournal
    private let continuation: Continuation
    private let pace: BackupPace
    private let clusterID: UInt64
    private let suffix: String
    private let random: () -> UInt64

    /// The line that this member continues.
    private var current: LineEnd?
    /// A time at which the file after its end did not exist.
    private var knownAt: Int64 = 0
    /// What the last action found, if it read the line's end.
    private var justRead: (hasMoved: Bool, startedAt: Int64)?
    private var lookedAt: Int64 = 0
    private var mustLook = false
    private var joinedAt: Int64 = 0
    /// Whether this member writes although it may not lead.
    private var hasTakenOver = false
    private var survey: Survey?
    private var surveyedAt: Int64 = 0
    /// Without `current`: the furthest line through whose end the member has passed.
    private var parent: LineEnd?
    /// The last line with a base that the member has continued.
    private var restorable: LineEnd?
    /// That of the line which is continued, or else of the parent.
    private var odometer = Odometer()
    /// Since when the store has answered and had no line to continue.
    private var strandedSince: Int64?
    private var isAfterGap = false
    /// The newest line of this cluster, if the member has begun another because it cannot read that.
    private var unreadable: Int?
    /// That line, if it is encrypted and the member's is not.
    private var encrypted: Int?
    /// The index at which the member rests although it could not compare the line that ends there.
    private var restsAt: UInt64?
    private var pausedUntil = Int64.min
    private var deadline = Deadline()
    private var pending: (action: Action, startedAt: Int64)?

    package init(
        journal: BackupJournal, pace: BackupPace, clusterID: UInt64, suffix: String, random: @escaping () -> UInt64
    ) {
        (self.journal, self.pace, self.clusterID, self.suffix, self.random) = (journal, pace, clusterID, suffix, random)
        continuation = Continuation(journal: journal, writer: random())
    }

    package mutating func takeNotes() -> [BackupNote] {
        defer { notes = [] }
        return notes
    }

    /// When to ask again after nil, unless the journal has news before.
    package var wakesAt: Int64 { deadline.time }

    /// What to do now, if anything.
    package mutating func next(now: Int64) -> Action? {
        invariant(pending == nil, "the shipper is asked before its last action has finished")
        deadline = Deadline()
        guard deadline.isDue(pausedUntil, now: now) else { return nil }
        let action = decide(now)
        _ = deadline.isDue(pausedUntil, now: now)
        invariant(action != nil || wakesAt < .max, "the shipper would rest for ever")
        pending = action.map { ($0, now) }
        justRead = nil
        updatePosition()
        return action
    }

    private mutating func decide(_ now: Int64) -> Action? {
        if let survey, let action = choose(from: survey, now) { return action }
        guard now >= pausedUntil else { return nil }
        guard let current, let head = current.head else {
            if let restsAt, journal.backlog(after: restsAt, bytes: 0) == nil,
                !deadline.isDue(surveyedAt + pace.round, now: now)
            {
                return nil
            }
            return .store(.survey(from: 1))
        }
        // What was just read is used first, however long that took.
        let nextRead = justRead == nil ? now : now + 1
        if deadline.isDue(max(nextRead, surveyedAt + pace.round), now: now) {
            return .store(.survey(from: current.line.number))
        }
        let look = Action.store(.look(current))
        if mustLook || !current.hasBase && deadline.isDue(max(nextRead, lookedAt + pace.interval / 2), now: now) {
            return look
        }
        guard let backlog = journal.backlog(after: head.end.index, bytes: pace.fileBytes) else {
            // Whoever began the line may have gone before its base was done.
            if !current.hasBase, now - joinedAt >= pace.round { hasTakenOver = true }
            return nil
        }
        if journal.status.isLeader || isFlushing { hasTakenOver = true }
        if !hasTakenOver {
            guard deadline.isDue(backlog.since + pace.takeover, now: now) else { return nil }
            guard let justRead else { return look }
            guard !justRead.hasMoved, justRead.startedAt - backlog.since >= pace.takeover else {
                pausedUntil = now + pace.interval / 4
                return nil
            }
            hasTakenOver = true
        }
        guard isFlushing || backlog.isLarge || deadline.isDue(backlog.since + pace.interval, now: now) else {
            return nil
        }
        if justRead == nil, !isFresh(now) { return look }
        guard var file = continuation.file(after: head, of: current.line, limit: pace.fileBytes) else {
            // Others may have written what the journal has dropped.
            self.current = nil
            return .store(.survey(from: 1))
        }
        file.header.elapsed = odometer.reading(at: now)
        invariant(file.header.checksumBefore == head.checksum, "a log file does not continue its line's checksum")
        return .store(.append(current.line, file.header, blocks: file.blocks))
    }

    /// Whether the name after the line's end cannot have been used, merged and freed again since it was known to be free.
    private func isFresh(_ now: Int64) -> Bool { now - knownAt < pace.round / 2 }

    /// Joins the newest line that the journal continues, or begins one.
    private mutating func choose(from survey: Survey, _ now: Int64) -> Action? {
        let status = journal.status
        var mayBeOurs = false
        for end in survey.ends.reversed() where end.line.opening.clusterID == clusterID {
            guard end.line.opening.suffix == suffix else {
                // A start goes back behind no change of encryption: its log would fill a plain line with what was encrypted since.
                if current == nil, restorable == nil, continuation.hasOrigin(of: end.line.opening, in: end.line) {
                    break
                }
                continue
            }
            // Its log would continue the lines from before the fork too, and its store may not.
            if end.head.map(continuation.hasForgottenFork) == true { break }
            guard let head = end.head, end.logFiles < pace.unmergedFiles else { continue }
            switch continuation.verdict(on: head, of: end.line) {
            case .continues:
                if position?.line != end.line || position?.isContinued != true {
                    notes.append(.joinedLine(end.line.number, head.end))
                    joinedAt = now
                    let encrypted = survey.ends.last {
                        $0.line.opening.isEncrypted && $0.reach > end.reach && $0.line.opening.clusterID == clusterID
                    }
                    if let encrypted, !end.line.opening.isEncrypted {
                        notes.append(.droppedEncryption(after: encrypted.line.number))
                    }
                }
                adopt(end, readAt: survey.startedAt, now)
                return nil
            // It is another cluster's only if this member is not merely behind.
            case .ahead: if !survey.isConfirmed { return .confirm }
            case .differs: break
            case .unknown:
                mayBeOurs = true
                guard end.hasBase, head.end.index == status.index, head.end.revision == status.revision,
                    head.history == nil || continuation.hasPassed(head)
                else { break }
                (current, parent, self.survey, strandedSince, restsAt) = (nil, nil, nil, nil, status.index)
                markSafe(head.end, now)
                return nil
            }
        }
        (current, restsAt) = (nil, nil)
        guard survey.isWhole else { return .store(.survey(from: 1)) }
        journal.markSafe(nil, now: now)
        let own = survey.ends.filter { $0.line.opening.clusterID == clusterID }
        let passed = own.filter { $0.head.map(continuation.hasPassed) ?? false }
        let furthest = passed.max { ($0.end.index, $0.line.number) < ($1.end.index, $1.line.number) }
        if furthest?.head != parent?.head { odometer = Odometer(reading: furthest?.last.elapsed ?? 0, seenAt: now) }
        parent = furthest
        // A member whose journal reaches further back gets its chance, and then the leader.
        let turns = (mayBeOurs && !status.isAlone ? 2 : 0) + (status.isLeader ? 0 : 1) * (mayBeOurs ? 2 : 1)
        let since = strandedSince ?? survey.startedAt
        strandedSince = since
        // Before the first request no other member could continue the line, and the next leader would begin a second.
        let isEarly = !status.isAlone && !continuation.hasRecentRequest
        // A follower that has started with another file gives up its fork once its store is found equal to the leader's.
        let mayRejoin = !status.isLeader && furthest == nil && continuation.forcedFork(from: own) != nil
        guard
            survey.startedAt - since >= Int64(turns + (isEarly ? 1 : 0)) * pace.beginDelay
                + (mayRejoin ? pace.round : 0),
            survey.next <= BackupLine.largestNumber
        else {
            self.survey = nil
            pausedUntil = now + pace.interval / 4
            return nil
        }
        guard survey.isConfirmed else { return .confirm }
        isAfterGap = mayBeOurs
        // A line that has vanished stays the parent, so that its loss shows.
        let lost = restorable.flatMap { end in survey.ends.contains { $0.line == end.line } ? nil : end }
        let number = min(max(survey.next, (lost?.line.number ?? 0) + 1), BackupLine.largestNumber)
        var line = continuation.opening(number: number, id: random(), clusterID: clusterID, suffix: suffix)
        let before = [parent, lost].compactMap(\.self).max { $0.end.index < $1.end.index }
        line.opening.restoredFrom = restoredFrom?.clusterID ?? 0
        line.opening.parent =
            before.map { Fork(lineID: $0.line.opening.lineID, index: $0.end.index) } ?? continuation.forcedFork(
                from: own) ?? restoredFrom?.place
        line.opening.elapsed = before.map { max($0.last.elapsed, odometer.reading(at: now)) } ?? 0
        unreadable = own.last.flatMap { $0.head == nil && $0.line.opening.suffix == suffix ? $0.line.number : nil }
        encrypted = own.last.flatMap { $0.line.opening.isEncrypted && !line.opening.isEncrypted ? $0.line.number : nil }
        return .store(.begin(line))
    }

    package mutating func finish(_ outcome: Outcome, now: Int64) {
        guard let (action, startedAt) = pending.take() else { invariantFailure("an outcome without an action") }
        defer { updatePosition() }
        switch (outcome, action) {
        case (.confirmed(true), _): survey?.isConfirmed = true
        case (.confirmed(false), _):
            (current, survey, strandedSince) = (nil, nil, nil)
            pausedUntil = now + pace.retry
        case (.surveyed(let ends, let next), .store(.survey(let first))):
            survey = Survey(ends: ends, next: next, isWhole: first == 1, startedAt: startedAt)
            surveyedAt = now
        case (.lineIsGone, _): current = nil
        case (.looked(let end), _):
            guard let head = end.head, continuation.verdict(on: head, of: end.line) == .continues else {
                return current = nil
            }
            adopt(end, readAt: startedAt, now)
        case (.created(let size?), .store(.begin(let line))):
            notes += [.beganLine(line.number, line.opening.end, afterGap: isAfterGap), .wrote(bytes: size)]
            if let encrypted { notes.append(.droppedEncryption(after: encrypted)) }
            if let unreadable {
                notes.append(
                    .unusable(
                        .refused(
                            "the end of timeline \(unreadable) cannot be read; unless its last file is damaged, give all members the same key file"
                        )
                    ))
            }
            adopt(LineEnd(line: line, head: line.opening, hasBase: false), readAt: startedAt, now)
            (hasTakenOver, joinedAt) = (true, now)
        case (.created(let size?), .store(.append(_, let header, _))):
            notes.append(.wrote(bytes: size))
            guard isFresh(now) else { return mustLook = true }
            invariant(current?.end.index == header.first - 1, "a log file does not follow the line's end")
            current?.head = header
            if current?.hasBase == true { restorable = current }
            odometer = Odometer(reading: header.elapsed, seenAt: startedAt)
            knownAt = startedAt
            if current?.hasBase == true { markSafe(header.end, now) }
        case (.failed(let reason), _):
            notes.append(.failed(reason))
            (survey, strandedSince, mustLook) = (nil, nil, true)
            pausedUntil = now + pace.retry
        default: (survey, mustLook) = (nil, true)
        }
    }

    /// The journal continues `end`, which was read at `readAt` or later.
    private mutating func adopt(_ end: LineEnd, readAt: Int64, _ now: Int64) {
        let hasMoved = end.head != current?.head
        if hasMoved, end.head?.writer != continuation.writer { hasTakenOver = false }
        if hasMoved { odometer = Odometer(reading: end.last.elapsed, seenAt: now) }
        parent = nil
        if end.hasBase { restorable = end }
        (current, knownAt, justRead, mustLook) = (end, readAt, (hasMoved, readAt), false)
        (survey, strandedSince, restsAt, lookedAt) = (nil, nil, nil, now)
        if end.hasBase { markSafe(end.end, now) } else { journal.markSafe(nil, now: now) }
    }

    private mutating func markSafe(_ moment: Moment, _ now: Int64) {
        journal.markSafe(moment.index, now: now)
        safeRevision = moment.revision
    }

    private mutating func updatePosition() {
        let wrote = writes
        position = (current ?? parent).map {
            Position(
                line: $0.line, end: $0.end, isWriter: hasTakenOver || journal.status.isLeader,
                isContinued: current != nil,
                history: $0.last.history, odometer: odometer)
        }
        if wrote != writes { notes.append(.writing(!wrote)) }
    }

    private var writes: Bool { position.map { $0.isWriter && $0.isContinued } ?? false }
}

extension BackupArchive {
    package func perform(_ request: Shipper.Request) -> Shipper.Outcome {
        do {
            switch request {
            case .survey(let first):
                let (ends, next) = try survey(from: first)
                return .surveyed(ends, next: next)
            case .look(let known):
                let end = try end(of: known.line, known: known)
                return try exists(known.line) ? .looked(end) : .lineIsGone
            case .begin(let line):
                let size = try create(.line, of: line, line.opening)
                // Since the survey, another line of this number may have been begun and removed. Readers pass over its folder.
                return .created(try isRemoved(line.number) ? nil : size)
            case .append(let line, let header, let blocks):
                if try isReplaced(line) { return .lineIsGone }
                let size = try create(.log(first: header.first), of: line, header, blocks: blocks)
                return try exists(line) ? .created(size) : .lineIsGone
            }
        } catch {
            return .failed("\(error)")
        }
    }
}
