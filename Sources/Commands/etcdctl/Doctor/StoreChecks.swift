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

/// Whether the members' data is the same, and has room.
extension Examination {
    /// The shares of the quota from which there is a warning, and from which writes are about to stop.
    private static let nearlyFull = 0.8
    private static let full = 0.95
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
            // Disarming clears all alarms, and must not let a corrupt member serve again.
            let disarm = [command("alarm", "disarm")]
            switch kind {
            case "NOSPACE":
                add(
                    .critical, only,
                    "\(lead): puts are refused. Drop the history, defragment and disarm. \(Self.lastResort)",
                    makingRoom(view.members) + (alarms.count == 1 ? disarm : []))
            case "CORRUPT" where haveEqualHashes:
                add(
                    .critical, only, "\(lead): the cluster refuses requests. The hashes are equal now: disarm it.",
                    disarm)
            case "CORRUPT":
                add(
                    .critical, only,
                    "\(lead): the cluster refuses requests. The alarm may name a member that only differs from a corrupt "
                        + "leader: replace the one that the check of hashes names, and run the doctor again before you disarm."
                )
            default: add(.critical, only, "\(lead).")
            }
        }
        if findings.isEmpty { add(.ok, "None is raised.") }
    }

    /// Whether every voter is known to have the same data.
    private var haveEqualHashes: Bool {
        let groups = HashComparison(facts.hashes).groups
        return view.isListed && (view.voters.count == 1 || groups.map(Set.init) == [Set(view.voters.map(\.id))])
    }

    mutating func hashes() {
        guard view.voters.count > 1 else { return conclude("There is no second voter to compare with.") }
        let comparison = HashComparison(facts.hashes)
        let groups = comparison.groups.map { ids in view.members.filter { ids.contains($0.id) } }
        if groups.count > 1, view.isListed, groups[0].count >= ClusterView.quorum(of: view.voters.count) {
            for member in groups.dropFirst().joined() {
                add(
                    .critical, member,
                    "The data of \(member.label) differs from that of \(Self.names(groups[0])) at revision "
                        + "\(comparison.revision). Stop it, keep a copy of its data directory, and replace it.",
                    replacement(of: member))
            }
        } else if groups.count > 1 {
            add(
                .critical,
                "The data of \(groups.map(Self.names).joined(separator: " and of ")) differs at revision "
                    + "\(comparison.revision), and no majority agrees. Save each one's, and find out which is right.",
                groups.joined().compactMap { member in
                    member.endpoint.map {
                        writer.line(["snapshot", "save", "\(NumberText.hex(member.id)).db"], at: [$0.url])
                    }
                })
        }
        let missing = Dictionary(grouping: view.voters.filter { !comparison.groups.joined().contains($0.id) }) {
            member in
            comparison.missing[member.id] ?? (member.status == nil ? "no status" : "no other voter responds")
        }
        for (reason, members) in missing.sorted(by: { $0.key < $1.key }) {
            let hint = reason.hasSuffix("permission denied") ? "; it takes the role root" : ""
            add(.unchecked, "No hash of \(Self.names(members)) was compared: \(reason)\(hint).")
        }
        conclude("Those of all voters are equal at revision \(comparison.revision).")
    }

    mutating func quota() {
        let stores = known("quota", hint: Self.metricsHint) { member -> (state: MemberState, quota: Int)? in
            let quota = [member.state?.quota, member.metrics?.state.quota].compactMap { $0 }.first { $0 != 0 }
            return member.state.flatMap { state in quota.map { (state, $0) } }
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
                    + "\(NumberText.size(quota)), at which puts stop. \(advice)",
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
                    + "upstream etcd does not serve meanwhile.", defragmenting([member]))
        }
        conclude("Defragmenting would gain little.")
    }

    private func makingRoom(_ members: [MemberView]) -> [String] {
        let revision = view.members.compactMap(\.state?.revision).max() ?? 0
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
        return urls.isEmpty ? [] : [writer.line(["defrag", Self.longTimeout], at: urls)]
    }

    private static let longTimeout = "--command-timeout=10m"

    static func percent(_ share: Double) -> String { "\(NumberText.fixed(share * 100, digits: 0))%" }
}
