import EtcdConfiguration
import EtcdDataDirectory
import EtcdInvariants
import EtcdLineage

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
        case survey(from: Int, cluster: UInt64)
        /// Leaves the mark of ``BackupArchive/encryptionMark(of:)``.
        case markEncrypted(cluster: UInt64)
        case look(LineEnd)
        case begin(BackupLine)
        case append(BackupLine, BackupHeader, blocks: [[UInt8]])
    }

    package enum Outcome: Sendable {
        case confirmed(Bool)
        /// `isMarked` says that the cluster has no line, and that one of its members has asked for encryption.
        case surveyed([LineEnd], next: Int, isMarked: Bool)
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
        var omitsV2Keys = false
    }

    /// What the member's settings and its directory say, beside the store.
    package struct Context {
        package var restoredFrom: RestoreMark?
        package var mark: BackupMark?
        /// The refusals that the operator has overridden.
        package var allowed: Set<BackupRefusal> = []
        /// See ``BackupHeader/omitsV2Keys``.
        package var omitsV2Keys = false

        package init() {}
    }

    private enum Standing {
        /// The member continues no line. `parent` is the newest through whose end it has passed, and `since` the time from which the
        /// store has answered and had none to continue.
        case searching(parent: LineEnd? = nil, since: Int64? = nil)
        /// It has nothing to add to a line that ends at this index, although it could not compare the two.
        case resting(at: UInt64)
        case joined(LineEnd)
    }

    private struct Survey {
        var ends: [LineEnd]
        var next: Int
        var isWhole: Bool
        var isMarked: Bool
        var startedAt: Int64
        /// Whether the member has since applied all that its cluster had committed.
        var isConfirmed = false
    }

    /// The most copies that an opening names. Each takes up to a few kilobytes.
    private static let disownedCopies = 16

    /// Whether entries are written without delay, because the member stops.
    package var isFlushing = false
    package var context = Context()
    /// What the last survey has made the member refuse.
    package private(set) var refusal: BackupRefusal?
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

    private var standing = Standing.searching()
    /// A time at which the file after the joined line's end did not exist.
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
    /// The last line with a base that the member has continued.
    private var restorable: LineEnd?
    /// That of the line which is continued, or else of the parent.
    private var odometer = Odometer()
    /// What to report once the line that is being begun exists.
    private var beginning: [BackupNote] = []
    private var pausedUntil = Int64.min
    private var deadline = Deadline()
    private var pending: (action: Action, startedAt: Int64)?

    package init(
        journal: BackupJournal, pace: BackupPace, clusterID: UInt64, suffix: String, random: @escaping () -> UInt64
    ) {
        (self.journal, self.pace, self.clusterID, self.suffix, self.random) = (journal, pace, clusterID, suffix, random)
        continuation = Continuation(journal: journal, writer: random())
    }

    private var current: LineEnd? { if case .joined(let end) = standing { end } else { nil } }
    private var parent: LineEnd? { if case .searching(let parent, _) = standing { parent } else { nil } }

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
            if case .resting(let index) = standing, journal.backlog(after: index, bytes: 0) == nil,
                !deadline.isDue(surveyedAt + pace.round, now: now)
            {
                return nil
            }
            return .store(.survey(from: 1, cluster: clusterID))
        }
        // What was just read is used first, however long that took.
        let nextRead = justRead == nil ? now : now + 1
        if deadline.isDue(max(nextRead, surveyedAt + pace.round), now: now) {
            // A refusal lasts for as long as its cause, which may be an earlier line.
            return .store(.survey(from: refusal == nil ? current.line.number : 1, cluster: clusterID))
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
            standing = .searching()
            return .store(.survey(from: 1, cluster: clusterID))
        }
        (file.header.elapsed, file.header.omitsV2Keys) = (odometer.reading(at: now), context.omitsV2Keys)
        invariant(file.header.checksumBefore == head.checksum, "a log file does not continue its line's checksum")
        return .store(.append(current.line, file.header, blocks: file.blocks))
    }

    /// Whether the name after the line's end cannot have been used, merged and freed again since it was known to be free.
    private func isFresh(_ now: Int64) -> Bool { now - knownAt < pace.round / 2 }

    /// Joins the newest line that the journal continues, or begins one.
    private mutating func choose(from survey: Survey, _ now: Int64) -> Action? {
        let own = survey.ends.filter { $0.line.opening.clusterID == clusterID }
        let choice = LineChoice(
            among: own, continuation, suffix: suffix, isConfirmed: survey.isConfirmed,
            hasJoined: current != nil || restorable != nil, fileLimit: pace.unmergedFiles)
        if case .confirm = choice { return .confirm }
        refusal = findRefusal(in: own, of: survey)
        guard refusal != .unencrypted else {
            (standing, self.survey) = (.searching(), nil)
            journal.markSafe(nil, now: now)
            pausedUntil = now + pace.round
            return own.isEmpty && !survey.isMarked ? .store(.markEncrypted(cluster: clusterID)) : nil
        }
        switch choice {
        case .confirm: break
        case .join(let end):
            if position?.line != end.line || position?.isContinued != true {
                notes.append(.joinedLine(end.line.number, end.end))
                joinedAt = now
            }
            adopt(end, readAt: survey.startedAt, now)
        case .rest(let end):
            (standing, self.survey) = (.resting(at: end.end.index), nil)
            markSafe(end.end, now)
        case .begin(let isAfterGap):
            if survey.isWhole { return begin(after: own, survey, isAfterGap: isAfterGap, now) }
            standing = .searching()
            return .store(.survey(from: 1, cluster: clusterID))
        }
        return nil
    }

    /// `own` are the lines of this cluster's ID in `survey`.
    private func findRefusal(in own: [LineEnd], of survey: Survey) -> BackupRefusal? {
        // A cluster that has no line yet may have been restored from any at the URL.
        let newest = (own.last { !continuation.isOfCopy($0.line.opening) } ?? survey.ends.last)?.line.opening
        let isMarked = context.mark.map { $0 == .encrypted } ?? context.restoredFrom?.isEncrypted ?? false
        let wasEncrypted = isMarked || survey.isMarked || newest?.isEncrypted == true
        if wasEncrypted, !suffix.hasSuffix(".age"), !context.allowed.contains(.unencrypted) { return .unencrypted }
        let hasCopy = own.contains { end in
            guard !continuation.isDisowned(by: end.line) else { return true }
            guard let history = end.last.history, continuation.isOfCopy(end.last) else { return false }
            return own.contains { $0.line.opening.disowns(history) }
        }
        return hasCopy && !context.allowed.contains(.fork) ? .fork : nil
    }

    /// Begins a line, once members that are better placed have had their turn.
    private mutating func begin(after own: [LineEnd], _ survey: Survey, isAfterGap: Bool, _ now: Int64) -> Action? {
        let status = journal.status
        journal.markSafe(nil, now: now)
        let source = own.last { !continuation.isDisowned(by: $0.line) && continuation.fork(from: $0) != nil }
        let passed = source?.head.map(continuation.hasPassed) == true ? source : nil
        if passed?.head != parent?.head { odometer = Odometer(reading: passed?.last.elapsed ?? 0, seenAt: now) }
        let since = if case .searching(_, let since?) = standing { since } else { survey.startedAt }
        standing = .searching(parent: passed, since: since)
        // A member whose journal reaches further back gets its chance, and then the leader.
        let turns = (isAfterGap && !status.isAlone ? 2 : 0) + (status.isLeader ? 0 : 1) * (isAfterGap ? 2 : 1)
        // Before the first request no other member could continue the line, and the next leader would begin a second.
        let isEarly = !status.isAlone && !continuation.hasRecentRequest
        // A follower that has started with another file gives up its fork once its store is found equal to the leader's.
        let mayRejoin = !status.isLeader && source == nil && continuation.forcedFork(from: own) != nil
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
        // A line that has vanished stays the parent, so that its loss shows.
        let lost = restorable.flatMap { end in survey.ends.contains { $0.line == end.line } ? nil : end }
        let number = min(max(survey.next, (lost?.line.number ?? 0) + 1), BackupLine.largestNumber)
        var line = continuation.opening(number: number, id: random(), clusterID: clusterID, suffix: suffix)
        let before = [parent, lost].compactMap(\.self).max { $0.end.index < $1.end.index }
        line.opening.restoredFrom = context.restoredFrom?.clusterID ?? 0
        line.opening.parent =
            before.map { Fork(lineID: $0.line.opening.lineID, index: $0.end.index) }
            ?? source.flatMap(continuation.fork) ?? continuation.forcedFork(from: own) ?? context.restoredFrom?.place
        line.opening.elapsed = before.map { max($0.last.elapsed, odometer.reading(at: now)) } ?? 0
        line.opening.disowned = own.map(\.last).filter(continuation.isOfCopy).suffix(Self.disownedCopies).compactMap(
            \.history)
        line.opening.omitsV2Keys = context.omitsV2Keys
        beginning = [.beganLine(number, line.opening.end, afterGap: isAfterGap)]
        if let last = own.last, last.head == nil, last.line.opening.suffix == suffix {
            let text =
                "the end of timeline \(last.line.number) cannot be read; unless its last file is damaged, give all members the same key file"
            beginning.append(.unusable(.refused(text)))
        }
        return .store(.begin(line))
    }

    package mutating func finish(_ outcome: Outcome, now: Int64) {
        guard let (action, startedAt) = pending.take() else { invariantFailure("an outcome without an action") }
        defer { updatePosition() }
        switch (outcome, action) {
        case (.confirmed(true), _): survey?.isConfirmed = true
        case (.confirmed(false), _):
            (standing, survey) = (.searching(parent: parent), nil)
            pausedUntil = now + pace.retry
        case (.surveyed(let ends, let next, let isMarked), .store(.survey(let first, _))):
            survey = Survey(ends: ends, next: next, isWhole: first == 1, isMarked: isMarked, startedAt: startedAt)
            surveyedAt = now
        case (.lineIsGone, _): standing = .searching()
        case (.looked(let end), _):
            guard let head = end.head, continuation.verdict(on: head, of: end.line) == .continues else {
                standing = .searching()
                return
            }
            adopt(end, readAt: startedAt, now)
        case (.created(let size?), .store(.begin(let line))):
            notes += beginning + [.wrote(bytes: size)]
            if !line.opening.disowned.isEmpty, !context.allowed.contains(.fork) { refusal = .fork }
            adopt(LineEnd(line: line, head: line.opening, hasBase: false), readAt: startedAt, now)
            (hasTakenOver, joinedAt) = (true, now)
        case (.created(let size?), .store(.append(_, let header, _))):
            notes.append(.wrote(bytes: size))
            guard isFresh(now) else { return mustLook = true }
            guard var end = current, end.end.index == header.first - 1 else {
                invariantFailure("a log file does not follow the line's end")
            }
            end.head = header
            standing = .joined(end)
            odometer = Odometer(reading: header.elapsed, seenAt: startedAt)
            knownAt = startedAt
            guard end.hasBase else { return }
            restorable = end
            markSafe(header.end, now)
        case (.failed(let reason), _):
            notes.append(.failed(reason))
            if case .searching = standing { standing = .searching(parent: parent) }
            (survey, mustLook) = (nil, true)
            pausedUntil = now + pace.retry
        default: (survey, mustLook) = (nil, true)
        }
    }

    /// The journal continues `end`, which was read at `readAt` or later.
    private mutating func adopt(_ end: LineEnd, readAt: Int64, _ now: Int64) {
        let hasMoved = end.head != current?.head
        if hasMoved, end.head?.writer != continuation.writer { hasTakenOver = false }
        if hasMoved { odometer = Odometer(reading: end.last.elapsed, seenAt: now) }
        if end.hasBase { restorable = end }
        (standing, knownAt, justRead, mustLook) = (.joined(end), readAt, (hasMoved, readAt), false)
        (survey, lookedAt) = (nil, now)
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
                history: $0.last.history, odometer: odometer, omitsV2Keys: context.omitsV2Keys)
        }
        if wrote != writes { notes.append(.writing(!wrote)) }
    }

    private var writes: Bool { position.map { $0.isWriter && $0.isContinued } ?? false }
}

extension BackupArchive {
    /// The name of an empty file that says that a cluster's first line must be encrypted.
    ///
    /// A cluster that was restored from an encrypted backup may have a new URL. A member that joins it later finds no sign of the
    /// encryption in its own directory, so the restored members leave this one.
    private static func encryptionMark(of cluster: UInt64) -> String { "encrypted-\(cluster)" }

    package func perform(_ request: Shipper.Request) -> Shipper.Outcome {
        do {
            switch request {
            case .survey(let first, let cluster):
                let (ends, next) = try survey(from: first)
                let hasLine = first > 1 || ends.contains { $0.line.opening.clusterID == cluster }
                let mark = Self.encryptionMark(of: cluster)
                let isMarked =
                    try !hasLine && store.list(prefix: mark, after: nil, limit: 1).objects.first?.name == mark
                return .surveyed(ends, next: next, isMarked: isMarked)
            case .markEncrypted(let cluster):
                return .created(try Self.isCreated(store.create(Self.encryptionMark(of: cluster), [])) ? 0 : nil)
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
