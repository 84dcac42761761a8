import CEtcdAllocator
import EtcdClient
import EtcdCommandLine
import EtcdDNS
import Glibc
import Logging
import NIOCore

/// `etcd services start`: answers DNS and HTTP for the instances that are registered in a cluster.
package enum ServicesCommand {
    private static let primary = ClusterFlags(
        prefix: "", endpoints: ["127.0.0.1:2379"], "comma-separated member endpoints")
    private static let fallback = ClusterFlags(
        prefix: "fallback-", endpoints: [],
        "endpoints of a second cluster, which answers for services without a healthy instance in the first")
    private static let dnsAddress = Flag(
        "dns-addr", nil, "127.0.0.1:23753", "IP address and port for DNS over UDP and TCP; empty for none")
    private static let httpAddress = Flag(
        "http-addr", nil, "127.0.0.1:23780", "IP address and port for HTTP; empty for none")
    private static let domain = Flag("domain", nil, "service.etcd", "domain below which the services have their names")
    private static let ttl = Flag("dns-ttl", nil, Duration.seconds(5), "how long resolvers may keep an answer")
    private static let serverNames = Flag(
        "dns-server-names", nil, [String](),
        "names in the domain's NS records, as in its delegation; by default it has none")
    private static let wholeAnswers = Flag(
        "dns-whole-answers", nil, false,
        "never give a sample of a large service over UDP; BIND and musl then fail on it")
    private static let layouts = Flag(
        "layout", nil, ["standard"],
        "layouts to read, each as NAME or NAME=PREFIX: \(Etcd.RegistryLayout.names.joined(separator: ", "))",
        choices: Etcd.RegistryLayout.names)
    private static let maximumKeys = Flag(
        "max-instances", nil, 1_000_000, "most keys of a cluster to keep in memory; further ones are left out")

    /// The command.
    /// - Parameters:
    ///   - makeLogger: creates the logger.
    ///   - tellReady: called when clients can connect.
    package static func command(
        _ makeLogger: @escaping @Sendable () -> Logger, tellReady: @escaping @Sendable (Logger) -> Void
    ) -> Command {
        let own = [
            dnsAddress.definition, httpAddress.definition, domain.definition, ttl.definition, layouts.definition,
            maximumKeys.definition, serverNames.definition, wholeAnswers.definition,
        ]
        let start = Command(
            "start", "", "Runs the server for DNS and HTTP", flags: primary.definitions + fallback.definitions + own
        ) { invocation in
            // The first process of a container would ignore them. There is nothing to save.
            try await Signals.trapping {
                Tool.end(0)
            } during: {
                try await run(invocation, makeLogger(), tellReady)
            }
        }.with { $0.argumentCount = 0 }
        return Command("services", "Serves the registered instances of services by DNS and HTTP", commands: [start])
    }

    private static func run(_ invocation: Invocation, _ logger: Logger, _ tellReady: (Logger) -> Void) async throws {
        let (zone, layouts) = (try zone(invocation), try layouts(invocation))
        let (dns, http) = (try address(dnsAddress, invocation), try address(httpAddress, invocation))
        guard dns != nil || http != nil else {
            throw CommandFailure(.error, "--dns-addr and --http-addr are both empty")
        }
        guard invocation[maximumKeys] > 0 else { throw CommandFailure(.error, "--max-instances must be positive") }
        guard let first = try primary.client(invocation, logger) else {
            throw CommandFailure(.error, "--endpoints is empty")
        }
        let clients = [first, try fallback.client(invocation, logger)].compactMap { $0 }
        let directory = Directory(
            layouts: layouts, hasFallback: clients.count > 1, maximumKeys: invocation[maximumKeys])
        let server = ServicesServer(directory, zone, logger)
        // The pages of a listing and the tables that it outgrows would otherwise add a quarter to the peak.
        etcd_keep_no_freed_pages()
        signal(SIGPIPE, SIG_IGN)
        try await listening(dns, dnsAddress, server.listenForDNS)
        try await listening(http, httpAddress, server.listenForHTTP)
        logger.info(
            "serving services",
            metadata: [
                "dns": "\(invocation[dnsAddress])", "http": "\(invocation[httpAddress])", "domain": "\(zone.domain)",
                "prefixes": .array(layouts.map { .string($0.root) }),
            ])
        tellReady(logger)
        await withDiscardingTaskGroup { group in
            for (etcd, origin) in zip(clients, Directory.Origin.allCases) {
                group.addTask {
                    await ClusterFollower(etcd: etcd, origin: origin, layouts: layouts, server: server).run()
                }
            }
        }
    }

    private static func listening(
        _ address: SocketAddress?, _ flag: Flag<String>, _ listen: (SocketAddress) async throws -> Void
    ) async throws {
        guard let address else { return }
        do {
            try await listen(address)
        } catch let error as IOError {
            throw CommandFailure(
                .error, "cannot listen on --\(flag.name): \(String(cString: strerror(error.errnoCode)).lowercased())")
        }
    }

    private static func zone(_ invocation: Invocation) throws -> Zone {
        guard let name = DNSName(invocation[domain]), name.bytes.count <= Zone.maximumDomain else {
            throw CommandFailure(.error, "--domain must be a domain name of under \(Zone.maximumDomain) characters")
        }
        // A TTL has 31 bits (RFC 2181, 8).
        let (seconds, rest) = invocation[ttl].components
        guard rest == 0, (0...Int64(Int32.max)).contains(seconds) else {
            throw CommandFailure(.error, "--dns-ttl must be whole seconds, from 0s on")
        }
        var servers: [DNSName] = []
        for text in invocation[serverNames] {
            // Inside the domain, this server would deny that the name exists.
            guard Etcd.ServiceInstance.isHostName(text), let server = DNSName(text), server.relative(to: name) == nil
            else {
                throw CommandFailure(.error, "--dns-server-names must be host names outside --domain")
            }
            if !servers.contains(server) { servers.append(server) }
        }
        return Zone(domain: name, ttl: UInt32(seconds), servers: servers, givesSamples: !invocation[wholeAnswers])
    }

    private static func layouts(_ invocation: Invocation) throws -> [Etcd.RegistryLayout] {
        var found: [Etcd.RegistryLayout] = []
        for text in invocation[layouts] {
            let layout = try Etcd.RegistryLayout.named(text, domain: invocation[domain])
            _ = try layout.allKeys()
            let root = Array(layout.root.utf8)
            if let other = found.first(where: { root.starts(with: $0.root.utf8) || $0.root.utf8.starts(with: root) }) {
                throw CommandFailure(.error, "the prefixes \(other.root) and \(layout.root) of --layout overlap")
            }
            found.append(layout)
        }
        guard !found.isEmpty else { throw CommandFailure(.error, "--layout is empty") }
        return found + found.map(\.unhealthy)
    }

    /// Without a host it is the loopback address: serving other machines must be asked for.
    private static func address(_ flag: Flag<String>, _ invocation: Invocation) throws -> SocketAddress? {
        let text = invocation[flag]
        guard !text.isEmpty else { return nil }
        let whole = text.first == ":" && !text.hasPrefix("::") ? "localhost" + text : text
        guard let (host, given) = Etcd.ServiceInstance("", address: whole).hostAndPort, let port = given, port != 0,
            let address = try? SocketAddress(ipAddress: host == "localhost" ? "127.0.0.1" : host, port: Int(port))
        else {
            throw CommandFailure(.error, "--\(flag.name) must be an IP address and a port, such as \(flag.fallback)")
        }
        return address
    }
}
