import EtcdDNS

/// The addresses of one family that a name stands for. A host name is replaced by its addresses, since a CNAME cannot stand beside SRV
/// records (RFC 2181, 10.1), and neither forwarders nor C libraries follow it.
struct AddressChoice {
    private let domain: DNSName
    private let isVersion6: Bool
    private let limit: Int
    private let turn: UInt64
    private var found: [IPAddress] = []
    /// A set of records has no two that are equal (RFC 2181, 5).
    private var seen: Set<IPAddress> = []
    private var followed: Set<DNSName> = []
    private var (isIncomplete, knowsAny) = (false, false)
    /// See ``HostTable/isAwaited(_:)``.
    private var awaitsLookup = false
    /// Whether an instance is registered by its address, of either family.
    private var hasLiteral = false
    /// Whether there is no address of either family yet. A client then asks the next server, which it would not do after an empty
    /// answer. musl fails if one family does.
    var isEarly: Bool { awaitsLookup && !knowsAny && !hasLiteral }
    /// Whether there are host names, and none has a known address of either family.
    var isUnknown: Bool { isIncomplete && !knowsAny }

    init(in domain: DNSName, isVersion6: Bool, limit: Int, turn: UInt64) {
        self.domain = domain
        self.isVersion6 = isVersion6
        self.limit = limit
        self.turn = turn
    }

    /// Each is first equally often, however they are spread over instances.
    var addresses: [IPAddress] {
        let start = Int(turn >> 32) % max(found.count, 1)
        return Array(found[start...] + found[..<start])
    }

    /// An address record has no priority or weight, so only instances of the best rank have one.
    mutating func add(
        _ instances: [Instance], of origin: Directory.Origin, from directory: borrowing Directory, depth: Int = 0
    ) {
        guard let best = instances.first?.rank else { return }
        // Within a rank, host names stand between the two families.
        let last = instances.boundary { $0.rank == best } - 1
        if instances[0].ipAddress != nil || instances[last].ipAddress != nil { hasLiteral = true }
        let start = isVersion6 ? instances.boundary { $0.rank == best && $0.family == .version4 } : 0
        let count = instances.boundary { $0.rank == best && (isVersion6 || $0.family != .version6) } - start
        for step in 0..<count {
            guard found.count < limit else { return }
            switch instances[start + (Int(turn % UInt64(count)) + step) % count].host {
            case .address(let address): add(address)
            case .name(let host): add(host, of: origin, from: directory, depth: depth)
            case .none: break
            }
        }
    }

    private mutating func add(
        _ host: DNSName, of origin: Directory.Origin, from directory: borrowing Directory, depth: Int
    ) {
        guard let name = host.relative(to: domain) else {
            let addresses = directory[origin].catalog.hosts.addresses(of: host)
            if addresses.isEmpty { isIncomplete = true }
            if directory[origin].catalog.hosts.isAwaited(host) { awaitsLookup = true }
            for address in addresses { add(address) }
            return
        }
        if let address = IPAddress(name: name), directory.origin(of: address) != nil { return add(address) }
        guard depth < Zone.maximumAliases, followed.insert(name).inserted, let next = directory.find(name) else {
            return
        }
        if next.node?.healthy.isEmpty ?? true { isIncomplete = true }
        add(next.node?.healthy ?? [], of: next.origin, from: directory, depth: depth + 1)
    }

    private mutating func add(_ address: IPAddress) {
        knowsAny = true
        if address.isVersion6 == isVersion6, found.count < limit, seen.insert(address).inserted {
            found.append(address)
        }
    }
}
