import EtcdBucket
import EtcdObjectStore
import Testing

@Suite struct RetryingStoreTests {
    /// Has one object, which it gives in chunks of two bytes. The calls with the numbers in `failing` fail.
    private final class FlakyStore: ObjectStore, @unchecked Sendable {
        private let failing: ClosedRange<Int>
        private let kind: ObjectStoreError.Kind
        private var calls = 0

        init(failing: ClosedRange<Int>, _ kind: ObjectStoreError.Kind = .transient) {
            (self.failing, self.kind) = (failing, kind)
        }

        private final class Source: ByteSource {
            let store: FlakyStore
            var chunks: [[UInt8]] = [[1, 2], [3, 4], [5, 6]]

            init(_ store: FlakyStore) { self.store = store }

            func read() throws -> [UInt8]? {
                try store.call()
                return chunks.isEmpty ? nil : chunks.removeFirst()
            }
        }

        func call() throws(ObjectStoreError) {
            calls += 1
            if failing.contains(calls) { throw ObjectStoreError(kind, "away") }
        }

        func open(_ name: String) throws(ObjectStoreError) -> (any ByteSource)? {
            try call()
            if name == "archived" { throw ObjectStoreError(.permanent, "refused") }
            return Source(self)
        }

        func list(prefix: String, after: String?, limit: Int) -> ObjectPage { ObjectPage(objects: [], hasMore: false) }
        func create(_ name: String, _ bytes: [UInt8]) -> Creation { .exists }
        func upload(_ name: String) throws(ObjectStoreError) -> any ObjectUpload { throw .cancelled }
        func delete(_ name: String) {}
        func cancel() {}
    }

    private func read(_ store: FlakyStore, timeout: Duration = .seconds(900)) throws -> [UInt8] {
        let source = try #require(try RetryingStore(store, timeout: timeout, pause: .zero) { _ in }.open("object"))
        var bytes: [UInt8] = []
        while let chunk = try source.read() { bytes += chunk }
        return bytes
    }

    @Test(arguments: 2...5, [0, 1, 20])
    func aReadGoesOnWhereItStopped(first: Int, more: Int) throws {
        for kind in [ObjectStoreError.Kind.transient, .permanent] {
            #expect(try read(FlakyStore(failing: first...first + more, kind)) == [1, 2, 3, 4, 5, 6])
        }
    }

    @Test func itGivesUpOnAStoreThatNeverRespondedRefusesOneObjectOrStaysAway() throws {
        #expect(throws: ObjectStoreError.self) { try read(FlakyStore(failing: 1...1)) }
        let store = RetryingStore(FlakyStore(failing: 0...0), timeout: .seconds(5)) { Issue.record($0) }
        _ = try store.open("object")
        #expect(throws: ObjectStoreError.self) { try store.open("archived") }
        #expect(throws: ObjectStoreError.self) { try read(FlakyStore(failing: 3 ... .max), timeout: .milliseconds(1)) }
    }
}
