import EtcdDisk
import TestSupport
import Testing

@testable import EtcdBolt

@Suite struct RebalancingTests {
    /// The fewest children of a branch, and the levels.
    private func shape(_ page: PageView, in space: PageSpace) throws -> (children: Int, levels: Int) {
        guard !page.isLeaf else { return (.max, 1) }
        let below = try (0..<page.count).map { try shape(space.page(page.child($0)), in: space) }
        return (below.reduce(page.count) { min($0, $1.children) }, 1 + below[0].levels)
    }

    private func shape(_ database: Database) throws -> (children: Int, levels: Int) {
        let bucket = try #require(try database.beginRead().bucket(bytes("key")))
        return try withExtendedLifetime(bucket) { try shape(bucket.space.root(of: bucket.header), in: bucket.space) }
    }

    /// bbolt panics when it deletes below such a branch. Long keys make the tree deep.
    @Test(arguments: 1...20 as ClosedRange<UInt64>)
    func deletionsLeaveNoBranchWithOneChild(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let keys = (0..<1_000).map { bytes("\(10_000 + $0)") + [UInt8](repeating: 0, count: 200) }
        let database = try Database(disk: MemoryDisk(), path: "db", options: .small())
        try write(database) {
            let bucket = try $0.createBucket(ifAbsent: bytes("key"))
            for key in keys { try bucket.put(key, [1]) }
        }
        #expect(try shape(database).levels >= 6)

        // A whole half stays, so that the tree cannot lose its levels.
        let doomed = keys.prefix(500).filter { _ in Int.random(in: 0..<100, using: &random) > 0 }
        try write(database) {
            let bucket = try $0.createBucket(ifAbsent: bytes("key"))
            for key in doomed { _ = try bucket.delete(key) }
        }
        #expect(try shape(database).children >= 2)
    }
}
