import EtcdCommandLine

/// Whether the members' data is the same. A difference does not show which side is right, so every side is saved before
/// anything is given up.
extension Examination {
    mutating func hashes() {
        let sides = stores.sides.map { ids in view.members.filter { ids.contains($0.id) } }
        if !sides.isEmpty { report(sides) }
        for alias in facts.aliases { examine(alias) }
        let learners = view.members.filter(\.listed.isLearner)
        let unhashed =
            learners.isEmpty ? "" : " Learners tell no hash: the keys of \(Self.names(learners)) are unknown."
        guard view.voters.count > 1 else { return conclude("There is no second voter to compare with.\(unhashed)") }
        reportUncompared()
        conclude(
            "All voters have the same keys at revision \(stores[.keys].revision), and the same leases, users and roles."
                + unhashed)
    }

    private mutating func examine(_ alias: Alias) {
        guard let member = view.members.first(where: { $0.id == alias.member }) else { return }
        let stores = StoreComparison(alias.facts)
        let both = alias.urls.enumerated().map { place, url in
            url + Self.described([alias.facts.extents[UInt64(place)]].compactMap(\.self), writtenAt: nil)
        }
        let lead = "\(both.joined(separator: " and ")) both have the ID of \(member.label)"
        guard stores.differences.isEmpty else {
            return add(
                .critical, member,
                "\(lead), and differ in their \(stores.differences.map(\.rawValue).joined(separator: ", ")). They are two "
                    + "servers, started with the same flags or from copies of one directory. Save both before you stop either.",
                alias.urls.map { url in
                    let place = view.endpoints.firstIndex { $0.url == url } ?? 0
                    return writer.line(["snapshot", "save", "\(place + 1)-\(savedFile(of: member))"], at: [url])
                })
        }
        let reasons = StoreAspect.allCases.flatMap { stores[$0].missing.sorted { $0.key > $1.key }.map(\.value) }
        // A load balancer has no store of its own.
        let isBalancer = alias.urls.contains { reasons.contains(Obstacle.otherMember(at: $0).reason) }
        guard let reason = reasons.first, !isBalancer else { return }
        add(.unchecked, member, "\(lead), and their stores could not be compared: \(reason).")
    }

    private mutating func report(_ sides: [[MemberView]]) {
        let lead = "Members differ in their \(stores.differences.map(\.rawValue).joined(separator: ", "))"
        guard view.undecided.isEmpty, let majority = sides.first(where: { outvotes($0, sides) }) else {
            let last = view.undecided.isEmpty ? "restore the cluster from the right one" : "choose under members"
            return add(
                .critical,
                "\(lead): \(sides.map(described).joined(separator: " against ")). Nothing shows which side is right. Save "
                    + "each one's data, look at it with etcdutl export, and \(last).",
                sides.joined().flatMap(saving))
        }
        let others = sides.filter { $0.first?.id != majority.first?.id }.joined()
        // The leader's store is the one that a new member gets.
        let leader = others.first { other in majority.contains { $0.status?.leader == other.id } }?.endpoint?.url
        var handover = leader.flatMap { url in
            majority.first { !$0.listed.isLearner }.map {
                writer.line(["move-leader", NumberText.hex($0.id)], at: [url])
            }
        }
        for member in others {
            add(
                .critical, member,
                "\(lead): \(described([member])) against the majority, \(described(majority)). Save its data. If the "
                    + "majority's is the right one, stop \(member.label), move its data directory aside, and replace it.",
                saving(member) + [handover.take()].compactMap(\.self) + replacement(of: member))
        }
    }

    /// Whether a quorum has the same keys, and nobody else has later revisions, which may be the only copy of writes.
    private func outvotes(_ side: [MemberView], _ sides: [[MemberView]]) -> Bool {
        let voters = side.filter { !$0.listed.isLearner }.map(\.id)
        let equal = stores[.keys].groups.map { $0.count(where: voters.contains) }.max() ?? 0
        // A lone voter has nobody to compare its hash with.
        guard view.isListed, max(equal, min(1, voters.count)) >= ClusterView.quorum(of: view.voters.count) else {
            return false
        }
        guard stores.differences.contains(.revision) else { return true }
        func revision(_ members: [MemberView]) -> Int {
            members.compactMap { facts.extents[$0.id]?.revision }.max() ?? 0
        }
        return sides.allSatisfy { revision($0) <= revision(side) }
    }

    /// The members with the newest revision, the keys and the last write that any of them is known to have.
    func described(_ side: [MemberView]) -> String {
        let extents = side.compactMap { $0.standing?.contents ?? facts.extents[$0.id] }
        return Self.names(side) + Self.described(extents, writtenAt: side.compactMap(\.standing?.writtenAt).max())
    }

    /// In parentheses after a space; empty if nothing is known.
    static func described(_ extents: [StoreExtent], writtenAt: Int64?) -> String {
        let newest = extents.map(\.revision).max()
        let revision = newest.map { "revision \($0)" }
        let keys = extents.filter { $0.revision == newest }.compactMap(\.keys).first.map {
            "\($0) \($0 == 1 ? "key" : "keys")"
        }
        let written = writtenAt.map { "file written \(Self.time(Double($0)))" }
        let parts = [revision, keys, written].compactMap(\.self)
        return parts.isEmpty ? "" : " (\(parts.joined(separator: ", ")))"
    }

    func saving(_ member: MemberView) -> [String] {
        member.endpoint.map { [writer.line(["snapshot", "save", savedFile(of: member)], at: [$0.url])] } ?? []
    }

    /// The time in the name keeps a later run from overwriting the file.
    func savedFile(of member: MemberView) -> String { "\(NumberText.hex(member.id))-\(Int(facts.now)).db" }

    /// One finding for each reason why voters were not compared in something.
    private mutating func reportUncompared() {
        var gaps: [String: (aspects: Set<StoreAspect>, members: Set<UInt64>)] = [:]
        for aspect in StoreAspect.allCases {
            for member in view.voters where stores[aspect].group(of: member.id) == nil {
                let reason =
                    stores[aspect].missing[member.id]
                    ?? (member.status == nil ? "no status" : "no other voter responds")
                gaps[reason, default: ([], [])].aspects.insert(aspect)
                gaps[reason]?.members.insert(member.id)
            }
        }
        for (reason, gap) in gaps.sorted(by: { $0.key < $1.key }) {
            let aspects = StoreAspect.allCases.filter(gap.aspects.contains).map(\.rawValue).joined(separator: ", ")
            let members = Self.names(view.voters.filter { gap.members.contains($0.id) })
            let hint = reason.hasSuffix("permission denied") ? "; it takes the role root" : ""
            add(.unchecked, "The \(aspects) of \(members) could not be compared: \(reason)\(hint).")
        }
    }
}
