import EtcdObjectStore
import Foundation
import TestSupport
import Testing

@testable import EtcdBucket

final class DirectoryTests: Sendable {
    private let folder: TemporaryFolder
    private var root: String { folder.path + "/store" }
    private var incomplete: [String]? { try? FileManager.default.contentsOfDirectory(atPath: root + "/.incomplete") }

    init() throws { folder = try TemporaryFolder() }

    private func open(_ access: ObjectStoreAccess = .write, below: String = "") throws -> any ObjectStore {
        try openObjectStore(ObjectStoreURL("file://" + root + below), access: access)
    }

    @Test func keepsTheContract() async throws {
        try await checkContract { try self.open() }
        #expect(incomplete == [])
        #expect(try FileManager.default.contentsOfDirectory(atPath: root).sorted() == [".incomplete", "large", "race"])
    }

    @Test func aMissingDirectoryIsNotAnEmptyStore() throws {
        #expect(throws: ObjectStoreError.self) { try open(.read).names() }
        #expect(throws: ObjectStoreError.self) { try open(below: "/deeper").create("a", []) }
        let store = try open()
        #expect(try store.create("a", []) == .created)
        #expect(throws: ObjectStoreError.self) { try open(.read).delete("a") }
        // What an unmount leaves.
        try FileManager.default.moveItem(atPath: root, toPath: root + "-away")
        try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: false)
        #expect(throws: ObjectStoreError.self) { try store.create("b", []) }
        #expect(throws: ObjectStoreError.self) { try store.names() }
        #expect(throws: ObjectStoreError.self) { try store.contents("a") }
        #expect(rename(root + "-away", root) == 0)
        #expect(try store.names() == ["a"])
    }

    @Test func onlyADirectoryThatAMemberWouldCreateCountsAsUncreated() throws {
        func isUncreated(_ path: String) throws -> Bool { try ObjectStoreURL("file://" + path).isUncreated }
        #expect(symlink(folder.path + "/unmounted/etcd", folder.path + "/link") == 0)
        let paths = [root, root + "/below", folder.path + "/link", folder.path]
        #expect(try paths.map(isUncreated) == [true, false, false, false])
    }

    @Test func roomIsLeftForASecondCopyOfTheDatabase() throws {
        let database = folder.path + "/db"
        let store = try openObjectStore(ObjectStoreURL("file://" + root), access: .write, sparing: [database])
        #expect(try store.create("a", [1]) == .created)
        // Sparse, and larger than what is free.
        let size = try #require(Room(at: root)).free + (1 << 30)
        #expect(close(creat(database, 0o600)) == 0 && truncate(database, size) == 0)
        #expect(throws: ObjectStoreError.self) { try store.create("b", [1]) }
    }

    @Test func roomIsLeftWhereverItIsShared() {
        let own = Room(device: 1, free: 1 << 30)
        #expect(own.reserve(for: [Room(device: 1, free: 0, size: 7)]) == Room.forLog + 7)
        #expect(own.reserve(for: [Room(device: 2, free: own.free - 4096, size: 7)]) == Room.forLog + 7)
        #expect(own.reserve(for: [Room(device: 2, free: 1 << 29, size: 7)]) == nil)
    }

    @Test(arguments: [
        ("/mnt/a b/etcd", "/mnt/a b"), ("/mnt/a b", "/mnt/a b"), ("/mnt/a bc", nil), ("/srv/x", nil), ("/old/x", nil),
    ])
    func mountPointsOfFstabMustBeMounted(path: String, missing: String?) {
        let planned = "UUID=1 / ext4\nnas:/b /mnt/a\\040b/ nfs\n/dev/b\t/srv xfs\n#/dev/c /old xfs\n/dev/d none swap\n"
        #expect(
            MountTable.missing(
                above: path, planned: Array(planned.utf8), mounted: Array("/dev/b /srv xfs rw 0 0\n".utf8)) == missing)
    }

    @Test func onlyLeftoversOfCrashesAreSwept() throws {
        let slow = try open().upload("slow")
        try Data().write(to: URL(filePath: root + "/.incomplete/crashed"))
        for name in try #require(incomplete) {
            try FileManager.default.setAttributes(
                [.modificationDate: Date() - 3600], ofItemAtPath: "\(root)/.incomplete/\(name)")
        }
        try Data().write(to: URL(filePath: root + "/.incomplete/fresh"))
        #expect(try open().create("a", []) == .created)
        #expect(try slow.commit() == .created)
        #expect(incomplete == ["fresh"])
    }
}
