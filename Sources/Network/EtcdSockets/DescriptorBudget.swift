import Glibc

/// How a process's file descriptors are divided. A member that can no longer open files must stop, so neither clients
/// nor unknown connections on the peer port may exhaust them.
public struct DescriptorBudget: Equatable, Sendable {
    /// The descriptors that are not for clients but for files, listeners and other members. etcd reserves as many.
    private static let reserved = 150
    /// How many of them connections to the peer port may take without borrowing. Each member has a handful.
    package static let reservedForPeers = 48
    /// The same for the requests to one member.
    package static let reservedForRequests = 16
    /// Its selector, and what wakes that. They come out of the clients' share, since there may be more than the whole reserve.
    package static let perEventLoop = 3
    /// The limit of connections to the peer port with the usual descriptors.
    private static let usualPeers = 75
    /// The limit of connections to the peer port. A follower of upstream etcd opens one for each renewal that it forwards.
    private static let maximumPeers = 16_384
    /// The peer port may also borrow an eighth of the descriptors beyond these, while clients do not use them.
    private static let usualLimit = 1024

    /// How many connections clients may have.
    public let clients: Int
    /// How many connections the peer port may have.
    public let peers: Int

    /// The shares of a total of `descriptors`.
    public init(descriptors: Int) {
        peers = min(
            Self.maximumPeers, Self.usualPeers + (max(descriptors, Self.usualLimit) - Self.usualLimit) / 8)
        clients = max(descriptors / 2, descriptors - Self.reserved)
    }

    /// The shares of this process. They are taken from the hard limit, because the soft limit is or will be raised to
    /// it.
    public static var ofProcess: DescriptorBudget {
        var limit = rlimit()
        let isKnown = getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0
        return DescriptorBudget(descriptors: isKnown ? Int(clamping: limit.rlim_max) : .max)
    }

    /// Lets this process have as many descriptors as the system allows: every connection takes one, and the usual soft limit of 1024
    /// is for programs that use `select`.
    package static func raiseLimit() {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    }
}
