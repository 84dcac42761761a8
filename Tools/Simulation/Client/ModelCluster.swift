import EtcdMessages

/// A cluster as clients meet it: one store, behind members that lag, freeze and refuse. It is a model: ``Simulation``
/// has the real members.
final class ModelCluster {
    /// Whom a token is taken for.
    enum Access { case granted, refused(EtcdError) }

    let simulator: Simulator
    var random: SimulationRandom
    private(set) var members: [ModelMember] = []
    private(set) var store = ModelStore()
    /// How often each value has been written, in any store.
    private(set) var writes: [[UInt8]: Int] = [:]
    /// When each revision of the present store was made.
    private(set) var committedAt: [Int64: Int64] = [:]
    /// When each lease ended.
    private(set) var leaseEnds: [Int64: Int64] = [:]

    /// How long a token lasts; nil while users are off.
    let tokenLife: Int64?
    /// Whether a token carries the revision of users and roles, as a JSON Web Token does.
    let tokensAge: Bool
    private var tokens: [(end: Int64, revision: Int)] = []
    private var authRevision = 0
    private(set) var usersChangedAt = Int64.min
    private(set) var maySeeSecrets = true
    /// When the secrets were last forbidden.
    private(set) var secretsForbiddenUntil = Int64.min

    private(set) var hasLeader = true
    private var electionEnd: Int64 = 0
    /// Since when nothing has hit the cluster as a whole.
    private(set) var calmSince = Int64.min / 2
    /// Until then nothing is written.
    private(set) var readOnlyUntil: Int64 = 0
    /// What every byte takes longer than usual, and since when that has been nothing.
    private(set) var latency: Int64 = 0
    private var fastSince = Int64.min / 2
    /// What a write or a linearizable read takes longer than usual at every member, and since when that has been nothing.
    private(set) var commitTime: Int64 = 0
    private var briskSince = Int64.min / 2
    /// The tokens before this one are ahead of the log, since a restore.
    private var firstKnownToken = 0
    var lastLease: Int64 = 0
    /// Told of each lease before it ends, by the key that they observe.
    var leaseObservers: [[UInt8]: (Int64) -> Void] = [:]

    var now: Int64 { simulator.now }

    /// A cluster with no wrong address and no auth, for a test of one behaviour.
    enum Plain { case direct, behindProxies }

    init(_ simulator: Simulator, plain: Plain? = nil) {
        self.simulator = simulator
        var random = simulator.makeRandom()
        tokenLife = plain == nil ? random.pick([nil, 2_000_000, 2_000_000, 300_000_000]) : nil
        tokensAge = random.one(in: 2)
        self.random = random
        members = (0..<(self.random.one(in: 3) ? 4 : 3)).map {
            ModelMember($0, isLearner: $0 == 3, plain: plain, self)
        }
        tick()
    }

    private func tick() {
        for (lease, times) in store.leases.sorted(by: { $0.key < $1.key })
        where times.end <= now && hasLeader && now >= readOnlyUntil {
            _ = revoke(lease)
        }
        simulator.after(250_000, tick)
    }

    // MARK: The store

    func apply(_ operation: RequestOp) throws -> [UInt8] {
        let before = store.changes.count
        defer {
            for change in store.changes[before...] where !change.isDeletion {
                writes[change.pair.value, default: 0] += 1
            }
            if store.changes.count > before { changed() }
        }
        return try store.apply(operation)
    }

    func revoke(_ lease: Int64) -> Bool {
        for pair in store.pairs([0], [0]) where pair.lease == lease { leaseObservers[pair.key]?(lease) }
        guard store.revoke(lease) else { return false }
        leaseEnds[lease] = now
        changed()
        return true
    }

    private func changed() {
        committedAt[store.revision] = committedAt[store.revision] ?? now
        for member in members { member.catchUpSoon() }
    }

    /// Takes the store back. Where nothing tells a client so but the revision, that stays for a while: a client that first looks when
    /// the old revision has been passed again cannot know.
    func restore() {
        let bump: Int64 = random.one(in: 3) ? 1_000_000 : 0
        store = store.restored(to: random.within(max(1, store.compacted)...store.revision), bump: bump)
        if random.one(in: 3) { store.clusterID += 1 }
        readOnlyUntil = now + 15_000_000
        calmSince = readOnlyUntil
        committedAt = [:]
        if !tokensAge { firstKnownToken = tokens.count }
        for member in members { member.applied = store.revision }
    }

    func setLatency(_ new: Int64) { (latency, fastSince) = (new, new > 0 ? .max : now) }

    func setCommitTime(_ new: Int64) { (commitTime, briskSince) = (new, new > 0 ? .max : now) }

    // MARK: The leader

    func elect() {
        electionEnd = max(electionEnd, now + random.within(300_000...2_500_000))
        simulator.at(electionEnd, membersChanged)
        membersChanged()
    }

    func membersChanged() {
        let hadLeader = hasLeader
        hasLeader = now >= electionEnd && members.count { !$0.isLearner && $0.takesPart } >= 2
        if !hadLeader || !hasLeader { calmSince = max(calmSince, now) }
        // A new leader gives every lease its whole time.
        if hasLeader, !hadLeader { store.leases = store.leases.mapValues { ($0.life, now + $0.life + 1_000_000) } }
        for member in members { member.review() }
    }

    /// Whether a quorum has had a leader since `time`, and the clients have had time before that to connect to it.
    func isSteady(
        since time: Int64, members count: Int = 2, despiteLatency: Bool = false, despiteSlowDisks: Bool = false
    ) -> Bool {
        // The longest pause of a link, or its connect timeout, and the pause between probes.
        let settled = time - 7_000_000
        return hasLeader && calmSince <= settled && (despiteLatency || fastSince <= settled)
            && (despiteSlowDisks || briskSince <= settled)
            && members.count { !$0.isLearner && $0.soundSince <= settled } >= count
    }

    // MARK: Users

    func issueToken() -> String {
        tokens.append((now + (tokenLife ?? 0), authRevision))
        return String(tokens.count - 1)
    }

    /// Whether a member waits for ever with `token`, as etcd does.
    func isAhead(_ token: String?) -> Bool { token.flatMap { Int($0) }.map { $0 < firstKnownToken } ?? false }

    func changeOtherUser() { (authRevision, usersChangedAt) = (authRevision + 1, now) }

    func changePermissions() {
        authRevision += 1
        if random.one(in: 2) { maySeeSecrets.toggle() }
        secretsForbiddenUntil = maySeeSecrets ? min(secretsForbiddenUntil, now) : .max
    }

    func access(_ token: String?, to key: [UInt8] = []) -> Access {
        guard tokenLife != nil else { return .granted }
        guard let token else { return .refused(.userEmpty) }
        guard let number = Int(token), tokens[number].end > now else { return .refused(.invalidAuthToken) }
        guard !tokensAge || tokens[number].revision == authRevision else { return .refused(.authOldRevision) }
        let isForbidden = key.starts(with: "forbidden".utf8) || (key.starts(with: "secret".utf8) && !maySeeSecrets)
        return isForbidden ? .refused(.permissionDenied) : .granted
    }
}
