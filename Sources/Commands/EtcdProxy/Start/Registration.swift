import EtcdClient
import EtcdGoText
import EtcdMessages
import EtcdRPC
import EtcdWireFormat
import Glibc
import Logging
import Synchronization

/// Registers this proxy, and lists the proxies to clients in place of the members.
final class Registration: Sendable {
    /// The delay before a retry.
    private static let pause = Duration.seconds(1)

    private let settings: ProxySettings
    private let etcd: Etcd
    private let logger: Logger
    private let directory = Mutex<Etcd.KeyCache?>(nil)

    init(_ settings: ProxySettings, _ etcd: Etcd, _ logger: Logger) {
        self.settings = settings
        self.etcd = etcd.namespace(settings.namespace)
        self.logger = logger
    }

    /// Keeps this proxy registered while it runs, and watches the others' registrations.
    func start() {
        guard let (prefix, duration) = settings.registration else { return }
        Task { [self] in
            while true {
                do {
                    try await register(prefix, duration)
                    logger.warning("the registration expired; registering again")
                } catch {
                    logger.warning("failed to register", metadata: ["error": .string("\(error)")])
                }
                try? await Task.sleep(for: Self.pause)
            }
        }
        Task { [self] in
            while directory.withLock({ $0 == nil }) {
                do {
                    let found = try await etcd.cache(.prefix(prefix + "/"))
                    directory.withLock { $0 = found }
                } catch {
                    logger.warning(
                        "failed to watch the other proxies' registrations", metadata: ["error": .string("\(error)")])
                    try? await Task.sleep(for: Self.pause)
                }
            }
        }
    }

    /// Returns when the lease has expired.
    private func register(_ prefix: String, _ duration: Duration) async throws {
        let address = settings.advertised
        let lease = try await etcd.grantLease(duration)
        let details = "{\"name\":\(JSONString.quoted(Self.hostName))}"
        let value = "{\"Op\":0,\"Addr\":\(JSONString.quoted(address)),\"Metadata\":\(JSONString.quoted(details))}"
        try await etcd.put("\(prefix)/\(address)", value, lease: lease.id)
        logger.info(
            "registered session with lease",
            metadata: ["addr": .string(address), "lease-ttl": .stringConvertible(duration.components.seconds)])
        do { for try await _ in etcd.keepAlive(lease) {} } catch is Etcd.LeaseLostError {}
    }

    static var hostName: String {
        var name = [CChar](repeating: 0, count: 256)
        gethostname(&name, name.count - 1)
        return String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// A registration, with its JSON field names.
    private struct Note: Decodable {
        var Addr: String
        var Metadata: String?
    }

    /// A member list of all registered proxies, or of this one alone.
    func members() -> [UInt8] {
        var proxies: [(name: String, address: String)] = []
        let pairs = directory.withLock { $0?.pairs } ?? [:]
        for (_, pair) in pairs.sorted(by: { $0.key < $1.key }) {
            guard let note = try? pair.value.decoded(as: Note.self) else { continue }
            let details = note.Metadata.flatMap { try? Etcd.Bytes($0).decoded(as: [String: String].self) }
            proxies.append((details?["name"] ?? "", note.Addr))
        }
        if proxies.isEmpty { proxies = [(Self.hostName, settings.advertised)] }
        var response = WireWriter()
        for proxy in proxies {
            var member = WireWriter()
            member.string(2, proxy.name)
            member.string(4, proxy.address)
            response.alwaysBytes(2, member.bytes)
        }
        return response.bytes
    }
}
