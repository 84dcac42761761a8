import EtcdClient
import EtcdServer
import Foundation
import Glibc
import Logging

/// An etcd cluster for tests, in the test's own process. It has fresh data and free ports, and leaves nothing behind.
///
///     @Test func greets() async throws {
///         try await withTestCluster { etcd in
///             try await etcd.put("greeting", "hello")
///         }
///     }
public final class TestCluster: Sendable {
    /// Timeouts for members on one machine, in milliseconds.
    private static let (heartbeat, election) = (10, 100)
    /// How often new ports are chosen if another process took them meanwhile.
    private static let attempts = 5

    /// The members, in the order of their names.
    public let members: [EtcdMember]
    /// The members' client URLs, for other programs.
    public let endpoints: [String]
    /// A client of the whole cluster.
    public let client: Etcd
    private let directory: String
    private let runs: [Task<Void, any Error>]

    private init(_ count: Int) async throws {
        directory = try Self.makeDirectory()
        let ports = try Self.freePorts(2 * count)
        endpoints = ports.prefix(count).map { "http://127.0.0.1:\($0)" }
        let peers = ports.suffix(count).map { "http://127.0.0.1:\($0)" }
        let names = (1...count).map { "member\($0)" }
        var members: [EtcdMember] = []
        for index in 0..<count {
            var configuration = EtcdMember.Configuration(dataDirectory: "\(directory)/\(names[index])")
            configuration.name = names[index]
            configuration.clientURLs = [endpoints[index]]
            configuration.peerURLs = [peers[index]]
            configuration.cluster = Dictionary(uniqueKeysWithValues: zip(names, peers.map { [$0] }))
            configuration.flags = [
                "heartbeat-interval": "\(Self.heartbeat)", "election-timeout": "\(Self.election)",
                "unsafe-no-fsync": "true",
            ]
            configuration.logger.logLevel = .critical
            configuration.isEphemeral = true
            members.append(try EtcdMember(configuration))
        }
        self.members = members
        client = try Etcd(endpoints.joined(separator: ","))
        runs = members.map { member in Task { try await member.run() } }
    }

    /// Starts a cluster, and returns when all its members serve.
    public static func start(members count: Int = 1) async throws -> TestCluster {
        precondition(count > 0, "a cluster has at least one member")
        var attempt = 1
        while true {
            let cluster = try await TestCluster(count)
            do {
                for member in cluster.members { try await member.waitUntilServing() }
                return cluster
            } catch {
                await cluster.stop()
                guard attempt < attempts else {
                    // The reason why a member stopped is more useful than a timeout.
                    for run in cluster.runs { try await run.value }
                    throw error
                }
                attempt += 1
            }
        }
    }

    /// Stops the members and deletes their data.
    public func stop() async {
        await client.close()
        for run in runs { run.cancel() }
        for run in runs { _ = await run.result }
        try? FileManager.default.removeItem(atPath: directory)
    }

    // MARK: The machine

    private static func makeDirectory() throws -> String {
        let parent = getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
        var template = Array("\(parent)/etcd-test-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw EtcdMember.Failure.start(
                "cannot create a directory in \(parent): \(String(cString: strerror(errno)))")
        }
        return String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// Currently unused ports. All are held until the last is found, so that they differ.
    private static func freePorts(_ count: Int) throws -> [Int] {
        var descriptors: [Int32] = []
        defer { for descriptor in descriptors { close(descriptor) } }
        return try (0..<count).map { _ in
            let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
            descriptors.append(descriptor)
            var address = sockaddr_in()
            address.sin_family = sa_family_t(AF_INET)
            address.sin_addr.s_addr = UInt32(INADDR_LOOPBACK).bigEndian
            var length = socklen_t(MemoryLayout<sockaddr_in>.size)
            let isBound = withUnsafeMutablePointer(to: &address) { address in
                address.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                    bind(descriptor, $0, length) == 0 && getsockname(descriptor, $0, &length) == 0
                }
            }
            guard isBound else { throw EtcdMember.Failure.start("no free port: \(String(cString: strerror(errno)))") }
            return Int(UInt16(bigEndian: address.sin_port))
        }
    }
}

/// Runs `body` with a client of a fresh cluster.
public func withTestCluster<Result>(
    members count: Int = 1, _ body: (Etcd) async throws -> Result
) async throws -> Result {
    let cluster = try await TestCluster.start(members: count)
    do {
        let result = try await body(cluster.client)
        await cluster.stop()
        return result
    } catch {
        await cluster.stop()
        throw error
    }
}
