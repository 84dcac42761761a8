import EtcdDNS
import EtcdSockets
import EtcdThreads
import Glibc
import Logging
import Synchronization

/// Fills the tables of host names from the system's resolver, ahead of the queries.
final class HostLookups: Sendable {
    /// A lookup blocks its thread, for ten seconds if a zone's servers are silent. So that the names of other zones do not wait behind
    /// it, the threads may double each second while all are busy.
    private struct Threads {
        /// From what a healthy resolver needs to about half of the queries that one lets wait at once.
        private static let limits = 16...512

        var running = 0
        private var limit = Threads.limits.lowerBound
        private var nextLimit = ContinuousClock.now

        mutating func hasRoom(at now: ContinuousClock.Instant) -> Bool {
            if now >= nextLimit {
                limit = min(max(2 * running, Self.limits.lowerBound), Self.limits.upperBound)
                nextLimit = now + Freshness.interval
            }
            return running < limit
        }
    }

    /// Nil unless DNS is served, which alone needs addresses.
    let domain = Mutex<DNSName?>(nil)
    private let threads = Mutex(Threads())

    /// Begins the lookups that are due.
    func start(for server: ServicesServer, _ origin: Directory.Origin) {
        @Sendable func next() -> DNSName? { server.directory.withLock { $0[origin].catalog.hosts.takeDue(at: .now) } }
        threads.withLock { pool in
            while pool.hasRoom(at: .now), let first = next() {
                let isRunning = ServiceThread.detach("etcd-lookup") { [self] in
                    for name in sequence(first: first, next: { _ in next() }) { lookUp(name, server, origin) }
                    threads.withLock { $0.running -= 1 }
                }
                guard isRunning else {
                    server.directory.withLock { _ = $0[origin].catalog.hosts.found(nil, for: first, at: .now) }
                    return
                }
                pool.running += 1
            }
        }
    }

    private func lookUp(_ name: DNSName, _ server: ServicesServer, _ origin: Directory.Origin) {
        // The zone itself knows the names inside it.
        let isNeeded = domain.withLock { $0.map { name.relative(to: $0) == nil } ?? false }
        let before = server.directory.withLock { $0[origin].catalog.hosts.addresses(of: name) }
        let (addresses, isPartial) = Self.lookUp(had: before) { isNeeded ? Self.addresses(of: name, family: $0) : [] }
        let isLost = server.directory.withLock {
            $0[origin].catalog.hosts.found(addresses, isPartial: isPartial, for: name, at: .now)
        }
        if isNeeded, isLost {
            server.logger.warning(
                "this machine's resolver has no address for an instance", metadata: ["host": "\(name)"])
        }
    }

    /// Asked for both families, the C library hides that one has failed if the other has an answer, as from a cache. So a family
    /// that disappears is asked for by itself, and both are if there is nothing.
    static func lookUp(
        had before: [IPAddress], ask: (_ family: Int32) -> [IPAddress]?
    ) -> (addresses: [IPAddress]?, isPartial: Bool) {
        guard var found = ask(AF_UNSPEC) else { return (nil, false) }
        if before.isEmpty, found.isEmpty {
            guard let four = ask(AF_INET), let six = ask(AF_INET6) else { return (nil, false) }
            found = four + six
        }
        var isPartial = false
        for (family, isVersion6) in [(AF_INET, false), (AF_INET6, true)] {
            func isOfFamily(_ address: IPAddress) -> Bool { address.isVersion6 == isVersion6 }
            guard before.contains(where: isOfFamily), !found.contains(where: isOfFamily) else { continue }
            if let more = ask(family) { found += more.filter(isOfFamily) } else { isPartial = true }
        }
        return (found, isPartial)
    }

    /// Nil if the resolver has failed. Empty if the name has none, or they hold only for this machine.
    private static func addresses(of name: DNSName, family: Int32) -> [IPAddress]? {
        // The C library matches no name with a final dot against the file. Debian lists the machine's own name there as 127.0.1.1.
        let listed = Set(listedAddresses(of: "\(name)").filter { !isLocal($0) })
        guard listed.isEmpty else { return listed.sorted().compactMap { IPAddress($0) } }
        var hints = addrinfo()
        hints.ai_family = family
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        // With the dot, no search domain is tried: the name means what it does as an SRV record's target.
        let status = getaddrinfo("\(name).", nil, &hints, &list)
        guard status == 0, let list else { return [EAI_AGAIN, EAI_FAIL, EAI_SYSTEM].contains(status) ? nil : [] }
        defer { freeaddrinfo(list) }
        let texts = sequence(first: list, next: { $0.pointee.ai_next }).compactMap { entry -> String? in
            var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
            getnameinfo(
                entry.pointee.ai_addr, entry.pointee.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST)
            return String(validating: text.prefix { $0 != 0 }, as: UTF8.self)
        }
        return texts.filter { !isLocal($0) }.compactMap { IPAddress($0) }
    }

    private static func isLocal(_ address: String) -> Bool {
        ["127.", "169.254.", "fe80:"].contains(where: address.hasPrefix) || address == "::1"
    }
}
