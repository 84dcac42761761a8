import Testing

@testable import EtcdBackend

/// The commits 1 to 10 have each moved a share of 100 bytes.
@Suite struct DropGrowthTests {
    private var growth = DropGrowth()

    init() {
        for transaction in UInt64(1)...10 { growth.note(moved: 100, by: transaction, oldestRead: 0) }
    }

    @Test(
        arguments: [
            (nil, 1_000, 1, .full), (9, 1_000, 1, .full), (8, 1_000, 1_000, .withWrites), (8, 1_000, 66, .stopped),
            (0, 1_000, 334, .withWrites), (0, 1_000, 333, .stopped), (0, 1_000, 0, .withWrites),
            // The end of one reader frees nothing that the next keeps.
            (1, 1_000, 300, .stopped),
            // Most of what moved is newer than the reader.
            (0, 150, 100, .full),
        ] as [(UInt64?, Int, Int, DropGrowth.Pace)])
    func pace(reader: UInt64?, kept: Int, room: Int, expected: DropGrowth.Pace) {
        #expect(growth.pace(readers: (reader, kept), share: 100, room: room) == expected)
    }

    @Test mutating func aCompactionGoesOnAfterAWhileButNotIntoTheQuota() {
        #expect(growth.pace(readers: (0, 1_000), share: 100, room: 1_000) == .withWrites)
        for _ in 0..<20 { growth.notePause() }
        #expect(growth.pace(readers: (0, 1_000), share: 100, room: 1_000) == .full)
        #expect(growth.pace(readers: (0, 1_000), share: 100, room: 300) == .stopped)
    }
}
