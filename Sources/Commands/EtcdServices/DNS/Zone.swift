import EtcdDNS

/// Answers DNS queries from a directory. It is authoritative for one domain.
struct Zone: Sendable {
    /// The longest domain that leaves room for the names of addresses.
    static let maximumDomain = 254 - IPAddress.maximumName
    /// How many aliases inside the zone are followed. Resolvers give up after about as many.
    static let maximumAliases = 8
    /// BIND fails on a larger set of records (its `max-records-per-type`).
    private static let largestSet = 100
    /// What a resolver may add to an answer, such as the CNAME that led to it.
    private static let spareBytes = 64
    /// More than any message holds.
    private static let maximumAddresses = 4_096
    /// The SOA record must name a server, and not by the zone's name (RFC 2181, 7.3). No resolver asks it.
    private static let nameless = DNSName("localhost") ?? .root

    let domain: DNSName
    /// In seconds, for records and for negative answers.
    let ttl: UInt32
    /// The targets of the NS records. Resolvers prefer them to the delegation (RFC 2181, 5.4.1), so none is better than a guess.
    var servers: [DNSName] = []
    /// Whether a set that would fail on its way to a client is replaced over UDP by a random part, which is not marked as truncated.
    var givesSamples = true

    /// - Parameter turn: a random number, which chooses the first instance.
    func respond(
        to query: DNSQuery, over transport: DNSResponse.Transport, from directory: borrowing Directory, turn: UInt64
    ) -> DNSResponse {
        var response = DNSResponse(to: query, over: transport)
        guard query.refusal == nil, let question = query.question else {
            response.code = query.refusal ?? .formErr
            return response
        }
        let name = question.isInternet ? question.name.relative(to: domain) : nil
        guard let name, question.type != .axfr, question.type != .ixfr else {
            response.code = .refused
            if name == nil { response.remark = .notAuthoritative }
            return response
        }
        response.isAuthoritative = true
        var answer = Answer(zone: self, type: question.type, turn: turn, response: response)
        answer.give(name, from: directory)
        return answer.response
    }

    /// One answer that is being written.
    private struct Answer {
        let zone: Zone
        let type: DNSType
        let turn: UInt64
        var response: DNSResponse
        var owner = DNSResponse.Owner.question

        private var maySample: Bool { zone.givesSamples && response.transport == .udp }

        mutating func give(_ asked: DNSName, from directory: borrowing Directory) {
            var (name, seen) = (asked, [DNSName]())
            while true {
                let before = response.count(in: .answer)
                let alias = add(name, from: directory)
                if response.code == .servFail || response.isTruncated { return }
                guard let alias else {
                    if response.count(in: .answer) == before { addStart(to: .authority) }
                    return
                }
                guard let target = response.addName(.cname, of: owner, ttl: alias.ttl, target: alias.target) else {
                    return overflow()
                }
                seen.append(name)
                guard type != .cname, type != .any else { return }
                guard let next = alias.target.relative(to: zone.domain) else {
                    // For clients that follow no alias. Resolvers ask the target's own servers.
                    owner = target
                    if type == .a || type == .aaaa { add(choose([alias.instance], of: alias.origin, from: directory)) }
                    return
                }
                guard !seen.contains(next), seen.count < Zone.maximumAliases else { return }
                (name, owner) = (next, target)
            }
        }

        /// Adds the records of one name, or returns the name that it is an alias of.
        private mutating func add(_ name: DNSName, from directory: borrowing Directory) -> (
            target: DNSName, ttl: UInt32, instance: Instance, origin: Directory.Origin
        )? {
            guard !name.isRoot || [.a, .aaaa, .srv].contains(type) else {
                if type == .soa || type == .any { addStart(to: .answer) }
                for server in zone.servers where type == .ns {
                    if response.addName(.ns, of: owner, ttl: zone.ttl, target: server) == nil { overflow() }
                }
                return nil
            }
            if let address = IPAddress(name: name), let origin = directory.origin(of: address) {
                if directory.isStale(origin) { response.remark = .staleAnswer }
                if type == .any || type == (address.isVersion6 ? .aaaa : .a),
                    !response.addAddress(address, of: owner, ttl: zone.ttl, to: .answer)
                {
                    overflow()
                }
                return nil
            }
            var found = directory.find(name)
            let plain = found?.node == nil ? Zone.plainForm(of: name) : nil
            if let plain { found = directory.find(plain, asTag: !plain.parent.isRoot) }
            guard let found else {
                failAsNotReady()
                return nil
            }
            if found.node == nil, !name.isRoot, !Zone.mayHaveServiceForms(below: name) { response.code = .nxDomain }
            if directory.isStale(found.origin) {
                response.remark = response.code == .nxDomain ? .staleNXDomain : .staleAnswer
            }
            guard let node = found.node else { return nil }
            let wantsAddresses = type == .a || type == .aaaa || type == .any
            var choice = wantsAddresses ? choose(node.healthy, of: found.origin, from: directory) : nil
            guard choice?.isEarly != true else {
                failAsNotReady()
                return nil
            }
            // A lone host name without a port is how SkyDNS writes an alias. It is one for every type (RFC 1034, 3.6.2), which the apex
            // and the forms for SRV records cannot be.
            let mayBeAlias = !name.isRoot && plain == nil
            if mayBeAlias, node.healthy.count == 1, node.healthy[0].port == 0,
                case .name(let host) = node.healthy[0].host
            {
                return (host, zone.ttl, node.healthy[0], found.origin)
            }
            if choice?.isUnknown == true {
                let literal = node.healthy.filter { $0.ipAddress != nil }
                if !literal.isEmpty {
                    choice = choose(literal, of: found.origin, from: directory)
                } else if mayBeAlias, let one = rotated(node.healthy).first, case .name(let host) = one.host {
                    // The client's resolver may know better. It must not cache an alias that stands beside SRV records.
                    return (host, 0, one, found.origin)
                }
            }
            if let choice { add(choice) }
            if type == .srv || type == .any && response.code == .noError && response.count(in: .answer) == 0 {
                addServices(node)
            }
            return nil
        }

        private mutating func failAsNotReady() {
            (response.code, response.remark, response.isAuthoritative) = (.servFail, .notReady, false)
        }

        /// Those of the best rank come first, in a random rotation.
        private func rotated(_ instances: [Instance]) -> some Collection<Instance> {
            let leading = instances.boundary { $0.rank == instances[0].rank }
            let start = Int(turn % UInt64(max(leading, 1)))
            return instances.indices.lazy.map { instances[$0 < leading ? (start + $0) % leading : $0] }
        }

        private func choose(
            _ instances: [Instance], of origin: Directory.Origin, from directory: borrowing Directory
        ) -> AddressChoice {
            // ANY gets one set of records (RFC 8482).
            let isVersion6 = type == .aaaa || (type == .any && instances.first?.family == .version6)
            let limit = response.transport == .udp ? Zone.largestSet + 1 : Zone.maximumAddresses
            var choice = AddressChoice(in: zone.domain, isVersion6: isVersion6, limit: limit, turn: turn)
            choice.add(instances, of: origin, from: directory)
            return choice
        }

        private mutating func add(_ choice: AddressChoice) {
            var addresses = choice.addresses[...]
            if maySample, addresses.count > Zone.largestSet {
                // Before 1.2.4, musl knows neither EDNS nor TCP, and resolvers send it nothing of a set that is too large.
                let room = response.plainRoom(isVersion6: addresses[0].isVersion6, spare: Zone.spareBytes)
                addresses = addresses.prefix(max(room, 1))
            }
            if !addresses.allSatisfy({ response.addAddress($0, of: owner, ttl: zone.ttl, to: .answer) }) { overflow() }
        }

        private struct Target: Hashable {
            var name: DNSName
            var port: UInt16
        }

        private mutating func addServices(_ node: Catalog.Node) {
            var seen: Set<Target> = []
            var extra: [(owner: DNSResponse.Owner, address: IPAddress)] = []
            for instance in rotated(node.healthy) {
                let name: DNSName? =
                    switch instance.host {
                    case .address(let address): address.name.under(zone.domain)
                    case .name(let name): name
                    case .none: nil
                    }
                guard let name, seen.insert(Target(name: name, port: instance.port)).inserted else { continue }
                let target = response.addService(
                    of: owner, ttl: zone.ttl, priority: instance.priority, weight: instance.wholeWeight,
                    port: instance.port, target: name)
                guard let target else {
                    if !maySample || node.healthy.count <= Zone.largestSet || seen.count == 1 { overflow() }
                    break
                }
                if let address = instance.ipAddress { extra.append((target, address)) }
            }
            guard !response.isTruncated else { return }
            // Additional records that do not fit are left out without a word (RFC 2181, 9).
            var added: Set<IPAddress> = []
            for (target, address) in extra where added.insert(address).inserted {
                guard response.addAddress(address, of: target, ttl: zone.ttl, to: .additional) else { return }
            }
        }

        private mutating func addStart(to section: DNSResponse.Section) {
            let apex = response.owner(of: zone.domain)
            if !response.addStart(of: apex, server: zone.servers.first ?? Zone.nameless, ttl: zone.ttl, to: section) {
                overflow()
            }
        }

        /// Over UDP the client is told to use TCP. There is no larger message than TCP's, so it gets the part that fits.
        private mutating func overflow() { response.isTruncated = response.transport == .udp }
    }

    // MARK: The forms of RFC 2782

    /// `web` for `_web._tcp` and `_web._udp`, and `canary.web` for `_web._canary`, as in Consul.
    private static func plainForm(of name: DNSName) -> DNSName? {
        let labels = name.labels
        let underscore = UInt8(ascii: "_")
        guard labels.count == 2, labels.allSatisfy({ $0.first == underscore }) else { return nil }
        let (service, selector) = (labels[0].dropFirst(), labels[1].dropFirst())
        let isProtocol = selector.elementsEqual("tcp".utf8) || selector.elementsEqual("udp".utf8)
        return DNSName(labels: isProtocol ? [service] : [selector, service])
    }

    /// NXDOMAIN for `_tcp` would deny all names below it.
    private static func mayHaveServiceForms(below name: DNSName) -> Bool {
        name.bytes.dropFirst().first == UInt8(ascii: "_") && name.parent.isRoot
    }
}
