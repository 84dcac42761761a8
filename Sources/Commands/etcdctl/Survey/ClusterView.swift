import EtcdCommandLine

/// The facts by member. An endpoint counts for the member that it says it is, whoever advertises it: it may be a proxy, or
/// `localhost` on another machine.
struct ClusterView {
    /// That of the first endpoint that reported one; 0 if none did.
    let clusterID: UInt64
    /// The endpoints that are not known to belong to another cluster.
    let endpoints: [EndpointFacts]
    /// The endpoints of other clusters.
    let strangers: [EndpointFacts]
    /// Whether ``members`` is the cluster's list, and not just those who responded.
    let isListed: Bool
    let members: [MemberView]

    init(_ facts: ClusterFacts) {
        let clusterID = facts.endpoints.lazy.compactMap { $0.status.value?.clusterID }.first ?? 0
        let isOwn = { (endpoint: EndpointFacts) in (endpoint.status.value?.clusterID ?? clusterID) == clusterID }
        let (endpoints, strangers) = (facts.endpoints.filter(isOwn), facts.endpoints.filter { !isOwn($0) })
        let metrics = facts.metrics.sorted { $0.key < $1.key }
            .filter { url, _ in !strangers.contains { $0.url == url } }.compactMap(\.value.value)
        let list = Self.newestList(endpoints)
        let responding = endpoints.compactMap(\.status.value) + metrics.map(\.state)
        let known =
            list
            ?? Dictionary(grouping: responding, by: \.id).map { ListedMember(id: $0, isLearner: $1[0].isLearner) }
        members = known.sorted { ($0.name, $0.id) < ($1.name, $1.id) }.map { listed in
            let isItself = { (standing: MemberStanding) in
                standing.id == listed.id && [0, UInt64(standing.cluster, radix: 16)].contains(clusterID)
            }
            let port = facts.peerPorts[listed.id]
            let standing = (facts.standings + [port?.standing].compactMap(\.self)).first(where: isItself)
            return MemberView(listed, endpoints, metrics, standing, port)
        }
        (self.clusterID, self.endpoints, self.strangers, isListed) = (clusterID, endpoints, strangers, list != nil)
    }

    /// A member that is cut off or behind may list those of the past.
    private static func newestList(_ endpoints: [EndpointFacts]) -> [ListedMember]? {
        func rank(_ endpoint: EndpointFacts) -> (Int, UInt64) {
            (endpoint.read?.value == nil ? 0 : 1, endpoint.status.value?.applied ?? 0)
        }
        return endpoints.filter { $0.members?.value != nil }.max { rank($0) < rank($1) }?.members?.value
    }

    /// The URLs by the members that they list after a linearizable read.
    static func currentLists(of endpoints: [EndpointFacts]) -> [String: [String]] {
        endpoints.reduce(into: [:]) { lists, endpoint in
            guard endpoint.read?.value != nil, let members = endpoint.members?.value else { return }
            let ids = members.map { NumberText.hex($0.id) + ($0.isLearner ? " (learner)" : "") }
            lists[ids.sorted().joined(separator: ", "), default: []].append(endpoint.url)
        }
    }

    var voters: [MemberView] { members.filter { !$0.listed.isLearner } }
    var leader: MemberView? { members.filter { $0.state?.isLeader == true }.max { $0.term < $1.term } }

    /// The members that serve no clients until a person has chosen between stores.
    var undecided: [MemberView] { members.filter(\.awaitsDecision) }

    /// Whether a linearizable read has succeeded.
    var hasQuorum: Bool { endpoints.contains { $0.read?.value != nil } }

    /// Where commands for the whole cluster can be sent.
    var workingURLs: [String] {
        let serving = voters.filter(\.isServing)
        return (serving.isEmpty ? voters : serving).compactMap { $0.endpoint?.url }
    }

    static func quorum(of voters: Int) -> Int { voters / 2 + 1 }
}

/// All that is known of one member.
struct MemberView {
    let listed: ListedMember
    /// An endpoint at which it responded, its own if possible.
    let endpoint: EndpointFacts?
    /// The endpoints that it advertises.
    let advertised: [EndpointFacts]
    let metrics: MemberMetrics?
    let standing: MemberStanding?
    /// That of another member, or one of another cluster, that runs at its peer URL.
    let occupant: MemberStanding?
    /// Whether other members hear from it; nil if that is not known.
    let isConnected: Bool?

    fileprivate init(
        _ listed: ListedMember, _ endpoints: [EndpointFacts], _ all: [MemberMetrics], _ standing: MemberStanding?,
        _ port: PeerPort?
    ) {
        occupant = standing == nil ? port?.standing : nil
        self.listed = listed
        self.standing = standing
        advertised = endpoints.filter { endpoint in listed.clientURLs.contains { Self.isSame($0, endpoint.url) } }
        endpoint = (advertised + endpoints).first { $0.status.value?.id == listed.id }
        metrics = all.first { $0.state.id == listed.id }
        let others = all.filter { $0.state.id != listed.id && !$0.isUnderRepair }
        let leaders = endpoints.filter { $0.read?.value != nil }.compactMap(\.status.value?.leader)
        if leaders.contains(listed.id) || others.contains(where: { $0.connectedPeers.contains(listed.id) }) {
            isConnected = true
        } else if port != nil {
            // A member that waits for a store or a decision keeps no streams.
            isConnected = nil
        } else {
            // A member serves as long as the leader reaches it, whichever followers do not.
            isConnected = others.contains { leaders.isEmpty || leaders.contains($0.state.id) } ? false : nil
        }
    }

    /// Whether an advertised URL is an endpoint, which users may write without its scheme.
    static func isSame(_ advertised: String, _ endpoint: String) -> Bool {
        [endpoint, "http://" + endpoint, "https://" + endpoint].contains(advertised)
    }

    var id: UInt64 { listed.id }
    var label: String { listed.name.isEmpty ? NumberText.hex(id) : listed.name }
    var status: MemberState? { endpoint?.status.value }
    /// Metrics need no login, which is impossible on a learner or without a quorum. Under repair they only name the member.
    var state: MemberState? { status ?? (isUnderRepair ? nil : metrics?.state) }
    /// Negative for none.
    var quota: Int? { [state?.quota, metrics?.state.quota].compactMap { $0 }.first { $0 != 0 } }
    var isUnderRepair: Bool { metrics?.isUnderRepair == true || standing?.hasWithdrawn == true }
    var awaitsDecision: Bool { standing.map { $0.isDisputed || $0.isUndecided } ?? false }
    fileprivate var term: UInt64 { state?.term ?? 0 }

    /// Why there is no status, if its own URLs say so.
    var obstacle: Obstacle? {
        let obstacles = status == nil ? advertised.compactMap(\.status.failure) : []
        return obstacles.first { $0.kind != .silence } ?? obstacles.first
    }

    /// Whether it said anything at all to this machine.
    var responds: Bool {
        state != nil || standing?.isStarting == true || isUnderRepair || (obstacle?.kind ?? .silence) != .silence
    }

    /// Whether it is seen to work: a voter by a linearizable read, a learner by following the leader. A learner cannot log
    /// anyone in, but even to refuse it must have caught up once.
    var isServing: Bool {
        guard listed.isLearner else { return endpoint?.read?.value != nil }
        guard let endpoint else { return obstacle?.kind == .access && state?.hasLeader != false }
        return status?.hasLeader == true && endpoint.entriesBehind == 0
    }
}
