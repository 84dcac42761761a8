import EtcdObjectStore
import Foundation
import Synchronization
import Testing

extension ObjectStore {
    func contents(_ name: String) throws -> [UInt8]? { try open(name)?.readAll(limit: 64 << 20) }

    func names(prefix: String = "", after: String? = nil, limit: Int = 1000) throws -> [String] {
        let page = try list(prefix: prefix, after: after, limit: limit)
        #expect(page.objects.count <= limit)
        let found = page.objects.map(\.name)
        return try found + (page.hasMore ? names(prefix: prefix, after: found.last!, limit: limit) : [])
    }
}

/// A part of S3 and a little more, with a period that no chunk's size is a multiple of.
let largeObject: [UInt8] = {
    var bytes = Array(0..<UInt8(251))
    while bytes.count < 9 << 20 { bytes += bytes }
    return Array(bytes.prefix(9 << 20))
}()

extension [UInt8] {
    /// Quick in a debug build, and keeps megabytes out of a failure's text.
    var isLargeObject: Bool { count == largeObject.count && memcmp(self, largeObject, count) == 0 }
}

/// Runs blocking calls on a thread of their own, so that other suites keep the few of the cooperative pool.
func blocking<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
    try await withCheckedThrowingContinuation { done in
        Thread.detachNewThread { done.resume(with: Result(catching: body)) }
    }
}

/// What every store must do. `open` gives another handle on the same, empty store.
func checkContract(_ open: @escaping @Sendable () throws -> any ObjectStore) async throws {
    try await blocking {
        let store = try open()
        #expect(try store.names() == [])
        let names = ["a b+c%20&<>'\"=?#*\\", "a-z", "a/1", "a/2/x", "a0", "empty", "ü/日本"]
        for name in names.reversed() {
            #expect(try store.create(name, name == "empty" ? [] : Array(name.utf8)) == .created)
        }
        for name in names {
            #expect(try store.create(name, [1]) == .exists)
            #expect(try store.contents(name) == (name == "empty" ? [] : Array(name.utf8)))
        }
        for limit in [1, 2, 7, 1000] { #expect(try store.names(limit: limit) == names) }
        #expect(try store.names(prefix: "a/") == ["a/1", "a/2/x"])
        #expect(try store.names(prefix: "a", after: "a/11") == ["a/2/x", "a0"])
        #expect(try store.list(prefix: "a0", after: nil, limit: 5).objects == [ObjectPage.Object(name: "a0", size: 2)])
        #expect(try store.names(prefix: "e", after: "a") == ["empty"])
        #expect(try store.names(prefix: "e", after: "f") == [])
        #expect(try store.contents("a") == nil)
        for bad in ["", "../x", "a//b", ".hidden", "a\n"] {
            #expect(throws: ObjectStoreError.self) { try store.create(bad, []) }
        }
        for name in names + names { try store.delete(name) }

        for expected in [Creation.created, .exists] {
            let (upload, source) = (try store.upload("large"), ArraySource(largeObject, chunkSize: 700_001))
            while let chunk = source.read() { try upload.write(chunk[...]) }
            #expect(try store.names() == (expected == .created ? [] : ["large"]))
            #expect(try upload.commit() == expected)
        }
        try store.upload("abandoned").write(largeObject[...])
        #expect(try store.names() == ["large"])
        let isSame = try store.contents("large")?.isLargeObject
        #expect(isSame == true)

        let source = try store.open("large")
        store.cancel()
        #expect(throws: ObjectStoreError.cancelled) { try source?.read() }
        #expect(throws: ObjectStoreError.cancelled) { try store.create("late", []) }
    }
    let winners = try await withThrowingTaskGroup { group in
        for writer in 0..<UInt8(6) {
            group.addTask { try await blocking { try open().create("race/x", [writer]) == .created ? [writer] : [] } }
        }
        return try await group.reduce([UInt8](), +)
    }
    #expect(try await blocking { try open().contents("race/x") } == winners)
}
