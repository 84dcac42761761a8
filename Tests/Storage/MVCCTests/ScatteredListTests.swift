import EtcdBackend
import EtcdDisk
import EtcdMVCC
import TestSupport
import Testing

/// Lists whose keys lie all over the file are looked up in groups, and that must not show.
@Suite struct ScatteredListTests {
    private static let keys = (1_000..<4_000).map { Array("key/\($0)".utf8) }

    /// Runs of neighbouring keys, written in random order. The last tenth is not in the file yet.
    private func view(run: Int) throws -> StoreView {
        var random = SplitMix64(seed: UInt64(run))
        let store = try Store(backend: Backend(disk: MemoryDisk(), path: "db"))
        let order = stride(from: 0, to: Self.keys.count, by: run).shuffled(using: &random).flatMap { $0..<$0 + run }
        for (written, index) in order.enumerated() {
            if written == order.count * 9 / 10 { try store.backend.commitNow() }
            store.begin()
            store.put(
                key: Self.keys[index], value: [UInt8](repeating: 0, count: index % 300) + Self.keys[index], lease: 0)
            _ = store.end()
        }
        return store.publish()
    }

    @Test(arguments: [1, 2, 20])
    func aListEndsWhereItsEndItsLimitOrItsReaderSays(run: Int) throws {
        let view = try view(run: run)
        for length in Array(1...40) + [2_500] {
            let first = length * 37 % 400
            let expected = Array(Self.keys[first..<first + length])
            var found: [[UInt8]] = []
            func take(_ pair: RawKeyValue) {
                #expect(pair.encoded.suffix(pair.key.count).elementsEqual(pair.key), "the value is the key's own")
                found.append(Array(pair.key))
            }
            #expect(try view.range(key: expected[0], end: Self.keys[first + length], visit: take).count == length)
            #expect(found == expected)
            found = []
            #expect(
                try view.range(key: expected[0], end: [0], limit: length, visit: take).count == Self.keys.count - first)
            #expect(found == expected)
            found = []
            try view.scan(from: expected[0], to: [0], revision: 0) {
                take($0)
                return found.count < length
            }
            #expect(found == expected)
        }
    }
}
