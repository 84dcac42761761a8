import EtcdDNS

/// Answers DNS queries from a directory. It is authoritative for one domain, and asks nobody else.
struct Zone: Sendable {
    /// The longest domain that leaves room for the names of addresses.
    static let longestDomain = 254 - IPAddress.longestName
    /// How many aliases inside the zone are followed. Resolvers give up after about as many.
    private static let mostAliases = 8
    /// Clients are configured with the server's address, and it has no name of its own.
    private static let server = DNSName("localhost") ?? .root

    let domain: DNSName
    /// In seconds, for records and for negative answers.
    let ttl: UInt32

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
                // An alias beside SRV records breaks the rule that it stands alone, which does no harm unless it is cached.
                guard let target = response.addName(.cname, of: owner, ttl: 0, target: alias) else { return overflow() }
                seen.append(name)
                guard type != .cname, let next = alias.relative(to: zone.domain), !seen.contains(next),
                    seen.count < Zone.mostAliases
                else { return }
                (name, owner) = (next, target)
            }
        }

        /// Adds the records of one name, or returns the name that it is an alias of.
        private mutating func add(_ name: DNSName, from directory: borrowing Directory) -> DNSName? {
            guard !name.isRoot || [.a, .aaaa, .srv].contains(type) else {
                if type == .soa || type == .any { addStart(to: .answer) }
                if type == .ns, response.addName(.ns, of: owner, ttl: zone.ttl, target: Zone.server) == nil {
                    overflow()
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
            if found?.node == nil, let plain = Zone.plainForm(of: name) { found = directory.find(plain) }
            guard let found else {
                (response.code, response.remark, response.isAuthoritative) = (.servFail, .notReady, false)
                return nil
            }
            if found.node == nil, !name.isRoot, !Zone.mayHaveServiceForms(below: name) { response.code = .nxDomain }
            if directory.isStale(found.origin) {
                response.remark = response.code == .nxDomain ? .staleNXDomain : .staleAnswer
            }
            guard let node = found.node else { return nil }
            switch type {
            case .srv: addServices(node)
            case .a, .aaaa, .any, .cname:
                // ANY gets one set of records (RFC 8482).
                let isVersion6 = type == .aaaa || (type == .any && node.version6Count == node.healthy.count)
                if type != .cname, addAddresses(node, isVersion6: isVersion6) { return nil }
                // The apex has other records, so it cannot be an alias (RFC 2181, 10.1).
                return name.isRoot ? nil : alias(of: node)
            default: break
            }
            return nil
        }

        /// Calls `body` with each instance until it returns false. Those of the best priority come first, in a random rotation.
        private static func visit(_ instances: [Instance], turn: UInt64, _ body: (Instance) -> Bool) {
            guard let best = instances.first?.priority else { return }
            let leading = instances.boundary { $0.priority == best }
            let start = Int(turn % UInt64(leading))
            for index in instances.indices where !body(instances[index < leading ? (start + index) % leading : index]) {
                return
            }
        }

        /// Returns whether there are any.
        private mutating func addAddresses(_ node: Catalog.Node, isVersion6: Bool) -> Bool {
            guard isVersion6 ? node.version6Count > 0 : node.version6Count < node.healthy.count else { return false }
            // A set of records has no two that are equal (RFC 2181, 5).
            var seen: Set<IPAddress> = []
            Self.visit(node.healthy, turn: turn) { instance in
                guard let address = instance.ipAddress, address.isVersion6 == isVersion6, seen.insert(address).inserted
                else { return true }
                if response.addAddress(address, of: owner, ttl: zone.ttl, to: .answer) { return true }
                overflow()
                return false
            }
            return !seen.isEmpty
        }

        /// One of the host names, if no instance has an address.
        private func alias(of node: Catalog.Node) -> DNSName? {
            guard node.version6Count == 0, !node.healthy.contains(where: { $0.ipAddress != nil }) else { return nil }
            var alias: DNSName?
            Self.visit(node.healthy, turn: turn) { instance in
                if case .name(let name) = instance.host { alias = name }
                return false
            }
            return alias
        }

        private struct Target: Hashable {
            var name: DNSName
            var port: UInt16
        }

        private mutating func addServices(_ node: Catalog.Node) {
            var seen: Set<Target> = []
            var extra: [(owner: DNSResponse.Owner, address: IPAddress)] = []
            Self.visit(node.healthy, turn: turn) { instance in
                let name: DNSName? =
                    switch instance.host {
                    case .address(let address): address.name.under(zone.domain)
                    case .name(let name): name
                    case .none: nil
                    }
                guard let name, seen.insert(Target(name: name, port: instance.port)).inserted else { return true }
                let target = response.addService(
                    of: owner, ttl: zone.ttl, priority: instance.priority, weight: instance.wholeWeight,
                    port: instance.port, target: name)
                guard let target else {
                    overflow()
                    return false
                }
                if let address = instance.ipAddress { extra.append((target, address)) }
                return true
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
            if !response.addStart(of: apex, server: Zone.server, ttl: zone.ttl, to: section) { overflow() }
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
