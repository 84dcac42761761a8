import EtcdClient
import Foundation
import Testing

/// Locks and elections that programs with etcd's own client take part in: `etcdctl`, at `ETCDCTL`.
@Suite(.enabled(if: Scenario.variable("ETCDCTL") != nil, "ETCDCTL names no program")) struct SharedWithGoScenarios {
    /// A command of etcdctl that goes on until it is interrupted.
    private final class Command {
        private let process = Process()
        private let output = Pipe()

        init(_ arguments: String...) throws {
            process.executableURL = URL(fileURLWithPath: try #require(Scenario.variable("ETCDCTL")))
            process.arguments = ["--endpoints", try #require(Scenario.endpoints)] + arguments
            process.environment = ["ETCDCTL_API": "3", "PATH": "/usr/bin:/bin"]
            process.standardOutput = output
            try process.run()
        }

        deinit { process.interrupt() }

        /// The next line that it prints.
        func line() -> String {
            var line = Data()
            while let byte = try? output.fileHandleForReading.read(upToCount: 1), !byte.isEmpty, byte[0] != 0x0A {
                line += byte
            }
            return String(decoding: line, as: UTF8.self)
        }

        func interrupt() {
            process.interrupt()
            process.waitUntilExit()
        }
    }

    private let etcd: Etcd
    private let name = "shared/\(UUID().uuidString)"

    init() throws { etcd = try Etcd(Scenario.configuration()) }

    @Test func aLockGoesBackAndForth() async throws {
        let session = try await etcd.session()
        let holder = try Command("lock", name)
        #expect(holder.line().hasPrefix(name + "/"))
        #expect(try await session.tryLock(name) == nil)
        let waiter = Task { [name] in try await session.lock(name) }
        while try await etcd.count(.prefix(name + "/")) < 2 {}
        holder.interrupt()
        let lock = try await waiter.value
        let next = try Command("lock", name)
        while try await etcd.count(.prefix(name + "/")) < 2 {}
        try await lock.unlock()
        #expect(next.line().hasPrefix(name + "/"))
        next.interrupt()
        try await session.close()
    }

    @Test func leadersFollowEachOther() async throws {
        let session = try await etcd.session()
        let leader = try Command("elect", name, "go")
        #expect(leader.line().hasPrefix(name + "/") && leader.line() == "go")
        #expect(try await etcd.leader(of: name)?.value == "go")
        let candidate = Task { [name] in try await session.campaign(name, value: "swift") }
        while try await etcd.count(.prefix(name + "/")) < 2 {}
        leader.interrupt()
        let leadership = try await candidate.value
        let observer = try Command("elect", "--listen", name)
        #expect(observer.line() == leadership.key && observer.line() == "swift")
        try await leadership.proclaim("still swift")
        #expect(observer.line() == leadership.key && observer.line() == "still swift")
        try await leadership.resign()
        observer.interrupt()
        try await session.close()
    }
}
