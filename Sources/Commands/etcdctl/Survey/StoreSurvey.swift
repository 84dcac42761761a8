/// Gathers what a ``StoreComparison`` needs.
extension Surveyor {
    /// A member that responds.
    private struct Source: Sendable {
        /// What the facts call it.
        var id: UInt64
        var member: UInt64
        var url: String
        var isLearner: Bool
        /// Whether it is worth waiting for.
        var isServing: Bool

        init(_ view: MemberView, at endpoint: EndpointFacts, as id: UInt64) {
            (self.id, member, url, isLearner) = (id, view.id, endpoint.url, view.listed.isLearner)
            isServing = isLearner ? view.isServing : endpoint.read?.value != nil
        }
    }

    /// Asks the members about their stores, until each comparison is settled or has taken `timeout`.
    func addStores(to facts: inout ClusterFacts, timeout: Duration) async {
        let view = ClusterView(facts)
        let sources = view.members.compactMap { member in member.endpoint.map { Source(member, at: $0, as: member.id) }
        }
        await compare(sources, into: &facts, timeout: timeout)
        let pairs = view.endpoints.compactMap { endpoint -> [Source]? in
            guard let member = view.members.first(where: { $0.id == endpoint.status.value?.id }),
                let usual = member.endpoint, usual.url != endpoint.url
            else { return nil }
            return [Source(member, at: usual, as: 0), Source(member, at: endpoint, as: 1)]
        }
        facts.aliases = await each(pairs) { pair in
            var alias = Alias(member: pair[0].member, urls: pair.map(\.url))
            await compare(pair, into: &alias.facts, timeout: timeout)
            return alias
        }
    }

    private func compare(_ sources: [Source], into facts: inout ClusterFacts, timeout: Duration) async {
        guard sources.count > 1 else { return }
        let aspects = sources.count { !$0.isLearner } > 1 ? StoreAspect.allCases : [.revision]
        let deadline = ContinuousClock.now + timeout
        var open = aspects
        repeat {
            await attempt(open, sources, &facts, deadline)
            open = aspects.filter { [facts] in !facts.comparison(of: $0).isSettled }
            guard !open.isEmpty, ContinuousClock.now < deadline, await Self.rest() else { break }
        } while true
        guard !StoreComparison(facts).sides.isEmpty else { return }
        for (id, count) in await each(sources, { ($0.id, await calls.keyCount($0.url, of: $0.member).value) }) {
            facts.extents[id]?.keys = count
        }
    }

    /// Notes how far any member is, and lets all apply as much: what one lacks then, it will not get.
    private func attempt(
        _ aspects: [StoreAspect], _ sources: [Source], _ facts: inout ClusterFacts, _ deadline: ContinuousClock.Instant
    ) async {
        let before = await each(sources) { await status(of: $0).value }.compactMap(\.self)
        let (highest, committed) = (before.map(\.revision).max() ?? 0, before.map(\.committed).max() ?? 0)
        let revisions = await byMember(sources) { await caughtUp($0, committed: committed).map(\.revision) }
        let isIdle = revisions.allSatisfy { id, revision in
            revision.value.map { $0 <= facts.extents[id]?.revision ?? highest } ?? true
        }
        for case (let id, .success(let revision)) in revisions { facts.extents[id] = StoreExtent(revision: revision) }
        if aspects.contains(.revision) {
            let reached = revisions.mapValues { $0.map { Set($0 >= highest ? ["the highest"] : []) } }
            facts.lists[.revision, default: []].append(reached)
        }
        let voters = sources.filter { !$0.isLearner }
        // First, since a compaction may soon pass the revision.
        if aspects.contains(.keys) {
            facts.hashes.append(await hashes(voters, revisions, highest, isIdle: isIdle, deadline))
        }
        // etcd sends that call through the log, where it would end a member of 3.4.
        let view = ClusterView(facts)
        let withStatus =
            view.isListed
            && view.members.allSatisfy { member in
                member.state.map {
                    [3, 4].lexicographicallyPrecedes($0.version.split(separator: ".").prefix(2).compactMap { Int($0) })
                } ?? false
            }
        // Their metrics have the auth revision, in which members of 3.4 can drift apart.
        var metricsURLs: [UInt64: String] = [:]
        for case (let url, .success(let metrics)) in facts.metrics where metrics.authRevision != nil {
            // Any other may be a load balancer's.
            let isOwn = voters.contains { $0.member == metrics.state.id && $0.url == url }
            if isOwn || metricsURLs[metrics.state.id] == nil { metricsURLs[metrics.state.id] = url }
        }
        if withStatus || voters.contains(where: { metricsURLs[$0.member] == nil }) { metricsURLs = [:] }
        for aspect in aspects where aspect == .leases || aspect == .users {
            let lists = await byMember(voters) { [metricsURLs] voter -> Observed<Set<String>> in
                if let obstacle = revisions[voter.id]?.failure { return .failure(obstacle) }
                if aspect == .leases { return await calls.leases(voter.url, of: voter.member) }
                let items = await calls.usersAndRoles(
                    voter.url, of: voter.member, withStatus: withStatus, until: max(deadline, .now + calls.timeout))
                guard let url = metricsURLs[voter.member], let items = items.value else { return items }
                return await calls.metrics(url).flatMap { metrics in
                    guard metrics.state.id == voter.member else { return .failure(.otherMember(at: url)) }
                    return .success(items.union(["auth revision \(metrics.authRevision ?? 0)"]))
                }
            }
            facts.lists[aspect, default: []].append(lists)
        }
    }

    /// The hashes at the newest revision that most have. One that lacks revisions must not shorten what the others compare.
    ///
    /// - Parameter isIdle: whether no revision was made since the attempt before, or since this first one began.
    private func hashes(
        _ voters: [Source], _ revisions: [UInt64: Observed<Int>], _ highest: Int, isIdle: Bool,
        _ deadline: ContinuousClock.Instant
    ) async -> [UInt64: Observed<StoreHash>] {
        let known = voters.compactMap { revisions[$0.id]?.value }
        let reached = known.filter { $0 >= highest }
        let common = (2 * reached.count >= known.count ? reached : known).min() ?? 0
        return await byMember(voters) { voter in
            if let obstacle = revisions[voter.id]?.failure { return .failure(obstacle) }
            guard let own = revisions[voter.id]?.value, own >= common else {
                return .failure(Obstacle(.refusal, "it lacks revision \(common)"))
            }
            // For the revision of a compaction, members repeat the hash from then, however long ago that was, or refuse. Asked for
            // the latest, they read their stores. In a busy cluster that is not the same for long, and `common` is new.
            let isLatest = isIdle && known.allSatisfy { $0 <= common }
            let timeout = max(deadline - .now, calls.timeout)
            return await calls.hash(voter.url, of: voter.member, at: isLatest ? 0 : common, timeout: timeout)
        }
    }

    /// The member's status after it has applied what was `committed`.
    private func caughtUp(_ source: Source, committed: UInt64) async -> Observed<MemberState> {
        // A read goes by the leader's index, so a member that claims a higher one cannot hold it up.
        if source.isServing, !source.isLearner, await calls.read(source.url).value != nil {
            return await status(of: source)
        }
        let deadline = ContinuousClock.now + (source.isServing ? calls.timeout : .zero)
        while true {
            let found = await status(of: source)
            guard let state = found.value else { return found }
            // etcd reads the revision before the index.
            if state.applied >= committed { return await status(of: source) }
            guard ContinuousClock.now < deadline, await Self.rest() else {
                return .failure(Obstacle(.refusal, "it has not applied what the others have"))
            }
        }
    }

    private func status(of source: Source) async -> Observed<MemberState> {
        await calls.status(source.url).flatMap {
            $0.id == source.member ? .success($0) : .failure(.otherMember(at: source.url))
        }
    }

    private func byMember<Value: Sendable>(
        _ sources: [Source], _ body: @escaping @Sendable (Source) async -> Value
    ) async -> [UInt64: Value] {
        Dictionary(await each(sources) { ($0.id, await body($0)) }) { first, _ in first }
    }
}
