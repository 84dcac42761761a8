import EtcdCommandLine

/// An alarm as a status names it: `memberID:123 alarm:NOSPACE`. Asking for the list would need a quorum.
struct ActiveAlarm: Hashable {
    var member: UInt64
    var kind: String

    init?(_ error: String) {
        let words = error.split(separator: " ")
        func value(_ name: String) -> Substring? { words.first { $0.hasPrefix(name) }?.dropFirst(name.count) }
        guard let kind = value("alarm:") else { return nil }
        (member, self.kind) = (value("memberID:").flatMap { UInt64($0) } ?? 0, String(kind))
    }
}

/// Whether the members' data has room, and the alarms about it.
extension Examination {
    /// The shares of the quota from which there is a warning, and from which writes are about to stop.
    private static let nearlyFull = 0.8
    private static let full = 0.95
    /// Below this share NOSPACE is left from before a restore, a defragmentation or a larger quota, and the history can stay.
    private static let roomy = 0.5
    /// New data fills free pages, so defragmenting pays only if they are half of the file, and this many bytes.
    private static let leastWaste = 100_000_000.0

    mutating func alarms() {
        // Every member reports those of the whole cluster, but one that is cut off may report those of the past.
        let serving = view.members.filter(\.isServing).compactMap(\.status?.errors)
        let reports = serving.isEmpty ? view.members.compactMap(\.status?.errors) : serving
        guard !reports.isEmpty else { return add(.unchecked, "No member has told this user its status.") }
        let alarms = Dictionary(grouping: Set(reports.joined().compactMap(ActiveAlarm.init)), by: \.kind)
        for (kind, raised) in alarms.sorted(by: { $0.key < $1.key }) {
            let members = view.members.filter { member in raised.contains { $0.member == member.id } }
            let lead = "The alarm \(kind) is raised" + (members.isEmpty ? "" : " for \(Self.names(members))")
            let only = members.count == 1 ? members.first : nil
            let disarm = [command("alarm", "disarm")]
            switch kind {
            // Nothing can be compacted, and disarming clears all alarms.
            case "NOSPACE" where alarms["CORRUPT"] != nil:
                add(.critical, only, "\(lead). Fix CORRUPT first, and run the doctor again.")
            case "NOSPACE" where view.isListed && view.members.allSatisfy(Self.hasRoom):
                add(
                    .critical, only,
                    "\(lead): puts are refused. Every database has room: disarm it, unless it was raised to stop writes.",
                    alarms.count == 1 ? disarm : [])
            case "NOSPACE":
                add(
                    .critical, only,
                    "\(lead): puts are refused. Drop the history, defragment and disarm."
                        + "\(Self.obstacles(toDefragmenting: view.members)) \(Self.lastResort)",
                    makingRoom(view.members) + (alarms.count == 1 ? disarm : []))
            case "CORRUPT":
                let doubt = doubtAboutDisarming(raisedFor: members)
                add(
                    .critical, only,
                    "\(lead): the cluster refuses requests. \(doubt ?? "No member's data differs now: disarm it.")",
                    doubt == nil ? disarm : [])
            default: add(.critical, only, "\(lead).")
            }
        }
        if findings.isEmpty { add(.ok, "None is raised.") }
    }

    private static func hasRoom(_ member: MemberView) -> Bool {
        guard let size = member.state?.size, let quota = member.quota else { return false }
        return quota < 0 || Double(size) < Double(quota) * roomy
    }

    var isCorruptRaised: Bool {
        view.members.flatMap { $0.status?.errors ?? [] }.contains { ActiveAlarm($0)?.kind == "CORRUPT" }
    }

    /// Why disarming CORRUPT might let wrong data be served; nil if it cannot.
    private func doubtAboutDisarming(raisedFor named: [MemberView]) -> String? {
        guard stores.sides.isEmpty, view.undecided.isEmpty else {
            return "Leave it on while members differ. It may name one that only differs from a corrupt leader: go by "
                + "the check of hashes, and run the doctor again."
        }
        if view.isListed, view.members.count == 1 {
            guard !named.isEmpty else { return nil }
            return "No other member is left to compare its data with. Restore a backup, unless you know it to be right."
        }
        if view.isListed, stores.areEqual(view.members.map(\.id)) { return nil }
        let learners = view.members.filter(\.listed.isLearner)
        return "Leave it on until the check of hashes has compared all members."
            + (learners.isEmpty ? "" : " It cannot compare a learner: remove \(Self.names(learners)) meanwhile.")
    }

    mutating func quota() {
        let stores = known("quota", hint: Self.metricsHint) { member -> (state: MemberState, quota: Int)? in
            member.state.flatMap { state in member.quota.map { (state, $0) } }
        }
        var fullest = 0.0
        for (member, (state, quota)) in stores where quota > 0 {
            let share = Double(state.size) / Double(quota)
            fullest = max(fullest, share)
            guard share >= Self.nearlyFull else { continue }
            // It lets the file grow to 90 % and reuses the pages.
            if view.members.contains(where: { $0.metrics?.hasAutopilotCompacted == true }), share < Self.full,
                Double(state.sizeInUse) < Double(quota) * Self.nearlyFull
            {
                continue
            }
            let isMostlyFree = Double(state.sizeInUse) < Double(quota) * Self.nearlyFull * Self.nearlyFull
            let advice =
                isMostlyFree
                ? "Only \(NumberText.size(state.sizeInUse)) are in use: defragment it."
                : "Drop the history and defragment. \(Self.lastResort)"
            add(
                share >= Self.full ? .critical : .warning, member,
                "The database of \(member.label) takes \(Self.percent(share)) of its quota of "
                    + "\(NumberText.size(quota)), at which puts stop. \(advice)"
                    + Self.obstacles(toDefragmenting: [member]),
                isMostlyFree ? defragmenting([member]) : makingRoom([member]))
        }
        if Set(stores.map(\.value.quota)).count > 1 {
            let list = stores.map {
                "\($0.member.label) \($0.value.quota > 0 ? NumberText.size($0.value.quota) : "none")"
            }
            add(.note, "Quotas differ (\(list.joined(separator: ", "))). The smallest stops the puts of all.")
        }
        conclude(fullest > 0 ? "The fullest database takes \(Self.percent(fullest)) of its quota." : "There is none.")
    }

    mutating func fragmentation() {
        for (member, state) in known("database size", \.state) {
            let free = Double(state.size) - Double(state.sizeInUse)
            guard state.sizeInUse > 0, free >= Self.leastWaste, free >= Double(state.sizeInUse) else { continue }
            add(
                .note, member,
                "The database of \(member.label) has \(NumberText.size(state.size)), of which "
                    + "\(NumberText.size(state.sizeInUse)) are in use. Defragmenting returns the rest; "
                    + "upstream etcd does not serve meanwhile.\(Self.obstacles(toDefragmenting: [member]))",
                // That pause could cost the quorum, for nothing urgent.
                view.voters.allSatisfy(\.isServing) ? defragmenting([member]) : [])
        }
        conclude("Defragmenting would gain little.")
    }

    private func makingRoom(_ members: [MemberView]) -> [String] {
        // Under CORRUPT a compaction is refused, and the history may be needed.
        guard !isCorruptRaised else { return [] }
        let revision = view.voters.compactMap(\.state?.revision).max() ?? 0
        // A second compaction at one revision fails, and would end a script.
        let isCompacted = view.members.contains { $0.metrics?.compactedRevision ?? 0 >= revision }
        let compact = isCompacted ? [] : [command("compact", "--physical", "\(revision)", Self.longTimeout)]
        return compact + defragmenting(members)
    }

    /// The printed compaction does not reach deletes that come after it was printed.
    private static let lastResort =
        "If that is not enough, raise --quota-backend-bytes, or delete keys and run the doctor again."

    /// `defrag` takes its endpoints one after the other: the leader is last.
    private func defragmenting(_ members: [MemberView]) -> [String] {
        let ordered = members.filter { $0.state?.isLeader != true } + members.filter { $0.state?.isLeader == true }
        let urls = ordered.filter { !$0.listed.isLearner }.compactMap { $0.endpoint?.url }
        let offline = Self.startedLearners(members).map {
            CommandWriter.line("etcdutl defrag --data-dir \"${ETCD_DATA_DIR:?}\"", on: $0, "while it is stopped")
        }
        return (urls.isEmpty ? [] : [writer.line(["defrag", Self.longTimeout], at: urls)]) + offline
    }

    private static func startedLearners(_ members: [MemberView]) -> [MemberView] {
        members.filter { $0.listed.isLearner && !$0.listed.name.isEmpty }
    }

    /// Sentences about the members that `etcdctl defrag` cannot reach. One full file raises NOSPACE for all.
    private static func obstacles(toDefragmenting members: [MemberView]) -> String {
        let learners = startedLearners(members)
        let absent = members.filter { !$0.listed.isLearner && $0.endpoint == nil }
        let offline = " A learner refuses defrag: stop \(names(learners)) for etcdutl, and start it again."
        let later = " Run the doctor again when \(names(absent)) can be defragmented, too."
        return (learners.isEmpty ? "" : offline) + (absent.isEmpty ? "" : later)
    }

    private static let longTimeout = "--command-timeout=10m"

    static func percent(_ share: Double) -> String { "\(NumberText.fixed(share * 100, digits: 0))%" }
}
