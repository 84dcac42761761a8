import Crypto
import EtcdBackend
import EtcdBolt
import EtcdConfiguration
import EtcdDisk
import EtcdMVCC
import TestSupport
import Testing

@testable import EtcdDataDirectory

/// A saved snapshot becomes the data directory of a new cluster's member.
@Suite struct RestorationTests {
    private let disk = MemoryDisk()

    private func configuration(_ flags: String...) throws -> MemberConfiguration {
        let arguments = ["--data-dir=/restored", "--initial-advertise-peer-urls=http://localhost:2380"] + flags
        guard case .run(let configuration) = try MemberConfiguration.parse(arguments: arguments, environment: [:])
        else {
            throw StartError("no configuration")
        }
        return configuration
    }

    /// A snapshot of a store with two keys, one of them deleted, at revision 4.
    private func saveSnapshot(withChecksum: Bool = true) throws {
        let backend = try Backend(disk: disk, path: "/db")
        let store = try Store(backend: backend)
        for (key, value) in [("a", "1"), ("b", "2")] {
            store.begin()
            _ = store.put(key: Array(key.utf8), value: Array(value.utf8), lease: 0)
            _ = store.end()
        }
        store.begin()
        _ = store.deleteRange(key: Array("a".utf8), end: nil)
        _ = store.end()
        backend.setConsistentIndex(99, term: 7)
        backend.put(.members, Array("dead".utf8), Array("{}".utf8))
        try backend.commitNow()
        let size = backend.fileSize
        backend.close()
        let database = try disk.open("/db", .read).read(at: 0, count: size)
        let checksum = withChecksum ? Array(SHA256.hash(data: database)) : []
        try disk.open("/snapshot", .create).write(database + checksum, at: 0)
    }

    private func open() throws -> DataDirectory {
        try DataDirectory.open(try configuration(), .init(disk: disk) { _ in })
    }

    @Test func aMemberStartsWithTheSnapshotsKeys() throws {
        try saveSnapshot()
        try SnapshotRestoration(snapshot: "/snapshot").restore(try configuration(), on: disk)
        let directory = try open()
        #expect(!directory.isNew)
        #expect(directory.snapshot.metadata.index == 1)
        #expect(directory.applier.store.currentRevision == 4)
        #expect(directory.applier.store.keyCount == 1)
        #expect(directory.applier.cluster.sortedMembers.map(\.name) == ["default"])
        #expect(directory.applier.backend.consistentIndex == 1)
    }

    /// One chunk is hashed while the next is copied, so either may come first.
    @Test(arguments: [false, true])
    func aSnapshotOfManyChunksIsCopiedAndHashedWhole(hashesFirst: Bool) throws {
        try saveSnapshot()
        var restoration = SnapshotRestoration(snapshot: "/snapshot")
        restoration.chunkSize = 3_000
        if hashesFirst {
            restoration.runBoth = { copy, hash in
                hash()
                copy()
            }
        }
        try restoration.restore(try configuration(), on: disk)
        #expect(try open().applier.store.keyCount == 1)
        let file = try disk.open("/snapshot", .write)
        try file.write([1], at: try file.size() - 33)
        #expect { try restoration.restore(try configuration("--data-dir=/other"), on: disk) } throws: {
            "\($0)".hasPrefix("expected sha256 [")
        }
    }

    /// Clients that have seen later revisions than the snapshot's never see the store go back.
    @Test func theRevisionCanBeRaised() throws {
        try saveSnapshot()
        var restoration = SnapshotRestoration(snapshot: "/snapshot")
        restoration.revisionBump = 1_000
        try restoration.restore(try configuration(), on: disk)
        let store = try open().applier.store
        #expect(store.currentRevision == 1_004)
        #expect(store.compactedRevision == 1_004)
    }

    @Test func whatIsNoWholeSnapshotIsRefused() throws {
        try saveSnapshot(withChecksum: false)
        let restoration = SnapshotRestoration(snapshot: "/snapshot")
        #expect(throws: StartError.self) { try restoration.restore(try configuration(), on: disk) }
        try saveSnapshot()
        try disk.open("/snapshot", .write).write([1], at: 5_000)
        #expect { try restoration.restore(try configuration(), on: disk) } throws: {
            "\($0)".hasPrefix("expected sha256 [")
        }
        var trusting = restoration
        trusting.checksIntegrity = false
        try saveSnapshot(withChecksum: false)
        try trusting.restore(try configuration(), on: disk)
        #expect(try open().applier.store.keyCount == 1)
    }

    enum BadInput: CaseIterable {
        case missing, empty, checksumAlone, text, zeros, cutShort, damagedPages, foreignDatabase, hugeBump
    }

    /// The next attempt finds the directories as they were: absent with their parents, or empty.
    @Test(arguments: BadInput.allCases, [false, true])
    func badInputIsRefusedAndLeavesNothing(input: BadInput, directoryExists: Bool) throws {
        try saveSnapshot(withChecksum: false)
        if directoryExists { try disk.createDirectory("/new/restored") }
        let file = try disk.open("/snapshot", .read)
        let good = try file.read(at: 0, count: file.size())
        func write(_ bytes: [UInt8]) throws { try disk.open("/bad", .create).write(bytes, at: 0) }
        var restoration = SnapshotRestoration(snapshot: "/bad")
        restoration.checksIntegrity = false
        switch input {
        case .missing: break
        case .empty: _ = try disk.open("/bad", .create)
        case .checksumAlone: try write(Array(SHA256.hash(data: [UInt8]())))
        case .text: try write(Array("<html>404</html>".utf8))
        case .zeros: try write([UInt8](repeating: 0, count: good.count))
        case .cutShort: try write(Array(good.prefix(3 * 4096)))
        case .damagedPages:
            try write(Array(good.prefix(2 * 4096)) + [UInt8](repeating: 7, count: good.count - 2 * 4096))
        case .foreignDatabase: try Database(disk: disk, path: "/bad").close()
        case .hugeBump:
            try write(good)
            restoration.revisionBump = .max
        }
        let member = try configuration("--data-dir=/new/restored", "--wal-dir=/logs/of/restored")
        let before = try disk.list("/")
        #expect(throws: StartError.self) { try restoration.restore(member, on: disk) }
        #expect(try disk.list("/") == before)
        if directoryExists { #expect(try disk.list("/new/restored") == []) }
        (restoration.snapshot, restoration.revisionBump) = ("/snapshot", 0)
        try restoration.restore(member, on: disk)
    }

    /// After a failed operation nothing is left; a restoration that has ended outlasts a power loss.
    @Test func aRestorationIsDoneWholeOrNotAtAll() throws {
        try saveSnapshot()
        let restoration = SnapshotRestoration(snapshot: "/snapshot")
        let member = try configuration()
        var failures = 0
        for operation in 1... {
            disk.faults.failing = (operation, 5)
            let failed = (try? restoration.restore(member, on: disk)) == nil
            if disk.faults.failing != nil { break }
            if failed { failures += 1 } else { try disk.remove("/restored") }
            #expect(!disk.exists("/restored"), "operation \(operation)")
        }
        #expect(failures > 20)
        var random = SplitMix64(seed: 1)
        disk.crash(random: &random)
        let directory = try open()
        #expect(!directory.isNew && directory.applier.store.keyCount == 1)
    }

    @Test func aNameAndItsAddressAreTheSameMember() throws {
        try saveSnapshot()
        let member = try configuration(
            "--initial-advertise-peer-urls=http://node.example:2380", "--initial-cluster=default=http://127.0.0.1:2380")
        var restoration = SnapshotRestoration(snapshot: "/snapshot")
        #expect(throws: StartError.self) { try restoration.restore(member, on: disk) }
        restoration.comparison.addresses = ["node.example": "127.0.0.1"]
        try restoration.restore(member, on: disk)
        #expect(try open().applier.cluster.sortedMembers.map(\.peerURLs) == [["http://127.0.0.1:2380"]])
    }

    @Test func nothingIsOverwritten() throws {
        try saveSnapshot()
        try disk.createDirectory("/restored/member")
        #expect { try SnapshotRestoration(snapshot: "/snapshot").restore(try configuration(), on: disk) } throws: {
            "\($0)" == "data-dir \"/restored\" not empty or could not be read"
        }
    }
}
