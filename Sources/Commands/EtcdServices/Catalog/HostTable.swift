import EtcdDNS

/// The addresses of the instances' host names, and which name is looked up next.
struct HostTable: Sendable {
    /// The system's resolver does not tell a TTL. With this, a thousand hosts cost it a hundred lookups a second.
    static let refresh = Duration.seconds(10)
    /// How many of the names that keep failing are looked up at once. Each may wait for a silent server, and takes up one of the
    /// resolver's slots meanwhile.
    static let maximumRetries = 8

    /// How long addresses outlast a resolver that fails, as RFC 8767 lets a cache serve stale data: its restart must empty no service.
    /// It counts from the last answer, which may have come a period before the failure.
    static let maximumStaleness = Duration.seconds(60) + refresh

    private typealias Queue = ArraySlice<(name: DNSName, due: ContinuousClock.Instant)>

    private struct Host {
        var isOfFirstListing: Bool
        var instances = 0
        var addresses: [IPAddress]?
        var answeredAt: ContinuousClock.Instant?
    }

    /// Each is in one of the queues, or is being looked up. One without instances stays until its turn, so that a key that is written
    /// again keeps its addresses.
    private var hosts: [DNSName: Host] = [:]
    private var unknown: ArraySlice<DNSName> = []
    private var known: Queue = []
    private var failing: Queue = []
    private var retried: Set<DNSName> = []
    /// Awaited names for which the resolver has failed. At a boot it may come up after this server.
    private var early: Queue = []
    private var firstLookup: ContinuousClock.Instant?

    /// Until the first listing is complete.
    var isLoading = true

    /// Whether other servers know its addresses, and this one has had no answer yet since its start.
    func isAwaited(_ name: DNSName) -> Bool { hosts[name].map { $0.isOfFirstListing && $0.addresses == nil } ?? false }

    /// Only a lookup of the name itself takes its addresses away: that it is late says nothing about them.
    func addresses(of name: DNSName) -> [IPAddress] { hosts[name]?.addresses ?? [] }

    mutating func count(_ name: DNSName, _ change: Int) {
        if hosts[name] == nil { unknown.append(name) }
        hosts[name, default: Host(isOfFirstListing: isLoading)].instances += change
    }

    /// A name that must be given to ``found(_:for:at:)``.
    mutating func takeDue(at now: ContinuousClock.Instant) -> DNSName? {
        while let name = popDue(at: now) {
            firstLookup = firstLookup ?? now
            if hosts[name]?.instances != 0 { return name }
            hosts[name] = nil
            retried.remove(name)
        }
        return nil
    }

    private mutating func popDue(at now: ContinuousClock.Instant) -> DNSName? {
        if let name = unknown.popFirst() { return name }
        if let first = early.first, first.due <= now { return early.removeFirst().name }
        if let first = known.first, first.due <= now { return known.removeFirst().name }
        guard retried.count < Self.maximumRetries, let first = failing.first, first.due <= now else { return nil }
        retried.insert(first.name)
        return failing.removeFirst().name
    }

    /// Returns whether the name is newly without addresses, or has lost some to a failure.
    /// - Parameters:
    ///   - answer: nil if the resolver has failed, which says nothing about the name.
    ///   - isPartial: whether it has failed for one family of addresses.
    mutating func found(
        _ answer: [IPAddress]?, isPartial: Bool = false, for name: DNSName, at now: ContinuousClock.Instant
    ) -> Bool {
        if answer == nil, isAwaited(name), let firstLookup, now - firstLookup < Self.refresh {
            early.append((name, now + Freshness.interval))
            return false
        }
        let (before, hasFailed) = (hosts[name]?.addresses, answer == nil || isPartial)
        if !hasFailed { hosts[name]?.answeredAt = now }
        let isRecent = hosts[name]?.answeredAt.map { now - $0 < Self.maximumStaleness } ?? false
        let addresses = (hasFailed && isRecent ? before : answer) ?? []
        hosts[name]?.addresses = addresses
        retried.remove(name)
        if hasFailed, before == [] {
            failing.append((name, now + Self.refresh))
        } else {
            known.append((name, now + Self.refresh))
        }
        return (addresses.isEmpty || hasFailed) && before != addresses
    }
}
