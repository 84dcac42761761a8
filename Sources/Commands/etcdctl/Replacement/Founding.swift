import EtcdMembership

/// Decides whether a member without data begins a new cluster. Silence proves nothing: every member must say that it is empty.
///
/// The first member begins alone, and the others join it as learners. So there is one founding, and nobody votes on a guess.
struct Founding {
    enum Step: Equatable {
        /// All members were empty at one moment, and this one is the first.
        case found
        /// All say that they are empty, but it is not this member's turn.
        case wait
        /// The members at these endpoints may have data.
        case join([String])
    }

    /// Tells this process from all others, also from earlier ones at its address.
    let token: String
    /// One for each member, in the order that all members agree on.
    let endpoints: [String]
    private var lastTokens: [String] = []

    init(token: String, endpoints: [String]) {
        self.token = token
        self.endpoints = endpoints.sorted()
    }

    /// What this member says while it is empty. Members that count on other endpoints must not count on each other.
    var statement: String { token + suffix }

    private var suffix: String { " \(endpoints.joined(separator: ","))\n" }

    /// - Parameter statements: what each of ``endpoints`` has said just now; nil for none.
    mutating func next(_ statements: [String?]) -> Step {
        let tokens = statements.map { $0.flatMap { $0.hasSuffix(suffix) ? String($0.dropLast(suffix.count)) : nil } }
        // A stale address may lead to a member that is counted already.
        let unknown = zip(endpoints, tokens).filter { _, one in one == nil || tokens.count { $0 == one } > 1 }.map(\.0)
        let before = lastTokens
        lastTokens = unknown.isEmpty ? tokens.compactMap(\.self) : []
        guard unknown.isEmpty else { return .join(unknown) }
        // One round is not of one moment. A process that has responded in two was empty in between.
        return lastTokens == before && before.first == token ? .found : .wait
    }

    /// The place of an endpoint that a member which is a whole cluster by itself, as after a restore, must not start beside:
    /// clients of these endpoints would see two stores.
    static func rival(of lone: (member: UInt64, cluster: UInt64), among states: [MemberState?]) -> Int? {
        states.firstIndex { $0.map { $0.id == lone.member || ![0, lone.cluster].contains($0.clusterID) } ?? false }
    }

    /// The member `id`, if the name and peer URLs in `wish` are not its own but another's. Its data was then copied or mixed up, and
    /// two processes with one ID would vote twice.
    static func otherOwner(ofLogOf id: UInt64, among members: [EtcdMembership.Member], at wish: Replacement.Wish)
        -> EtcdMembership.Member?
    {
        guard members.contains(where: { $0.name == wish.name && $0.peerURLs.sorted() == wish.peerURLs }) else {
            return nil
        }
        return members.first { $0.id == id && !["", wish.name].contains($0.name) }
    }
}
