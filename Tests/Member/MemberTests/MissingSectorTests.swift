import EtcdDataDirectory
import EtcdDisk
import EtcdRaftMessages
import EtcdWriteAheadLog
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// Zeros in the last segment of a log: a start tells those of a crash from those of a damaged disk.
@Suite struct MissingSectorTests {
    private static let writes = 12

    /// A member that was killed after writes that all went to one segment.
    private func image(isAlone: Bool, isCommitted: Bool) throws -> (image: DirectoryImage, lastIndex: UInt64) {
        let trio = try isAlone ? Trio(of: [SimulatedMember()]) : Trio(seed: 1)
        let member = try trio.elect()
        try member.stop()
        var options = WriteAheadLog.Options()
        options.segmentSize = 1 << 14
        let (log, contents) = try WriteAheadLog.open(disk: member.disk, directory: DirectoryImage.log, options: options)
        var state = contents.hardState
        for number in 0..<Self.writes {
            // Values of zeros look like sectors that were never written.
            let value = String(repeating: number % 3 == 1 ? "\0" : "v", count: 700)
            let data = Requests.put("k\(number)", value).withUnsafeBytes { LogEntry.encode(.put, request: $0, id: 1) }
            try log.save([Entry(term: state.term, index: state.commit + 1, data: data)])
            state.commit += 1
            try log.save([], hardState: state)
        }
        try log.close()
        guard isCommitted else { return (try DirectoryImage(of: member), state.commit) }
        var image = try DirectoryImage(of: member)
        let applying = try image.start()
        try applying.stop()
        let database = "\(DirectoryImage.snapshots)/db"
        image.files[database] = try DirectoryImage(of: applying).files[database]
        return (image, state.commit)
    }

    /// The only voter's commits, and the database of any member, show that the sector had been synchronised.
    @Test(arguments: [(isAlone: true, isCommitted: false), (false, true)] as [(Bool, Bool)])
    func aSectorThatWasSynchronisedIsMissed(isAlone: Bool, isCommitted: Bool) throws {
        let (whole, _) = try image(isAlone: isAlone, isCommitted: isCommitted)
        let path = try #require(whole.paths(".wal").last)
        let bytes = try #require(whole.files[path])
        let end = try #require(bytes.lastIndex { $0 != 0 })
        // Up to the last three writes, which may be what the crash tore.
        for sector in stride(from: 512, to: end - 3_072, by: 512) {
            var zeroed = whole
            zeroed.files[path]?.replaceSubrange(sector..<sector + 512, with: [UInt8](repeating: 0, count: 512))
            var flipped = whole
            let isInValue = Set(bytes[sector + 290..<sector + 310]).count == 1
            if isInValue { flipped.files[path]?[sector + 300] ^= 4 }
            for image in [zeroed, flipped] where image.files != whole.files {
                let disk = try image.disk()
                #expect("sector at \(sector)") { try image.start(on: disk) } throws: {
                    "\($0)".contains("damaged record in \(path) at byte")
                }
                #expect(try disk.open(path, .read).read(at: 0, count: bytes.count) == image.files[path])
            }
        }
    }

    /// A follower writes entries and their commits in one batch, of which a crash may keep any sectors.
    @Test func aFollowersTornBatchIsRepaired() throws {
        let (whole, lastIndex) = try image(isAlone: false, isCommitted: false)
        let path = try #require(whole.paths(".wal").last)
        let end = try #require(whole.files[path]?.lastIndex { $0 != 0 })
        for sector in stride(from: 1_536, to: end, by: 512) {
            var image = whole
            image.files[path]?.replaceSubrange(sector..<sector + 512, with: [UInt8](repeating: 0, count: 512))
            let member = try image.start()
            #expect(member.consensus.log.lastIndex >= lastIndex - UInt64(Self.writes))
        }
    }

    /// One bit tells an entry's record from a hard state's, and no checksum covers it.
    @Test func recordsOfTheWrongTypeAreRefused() throws {
        let (whole, _) = try image(isAlone: true, isCommitted: false)
        let path = try #require(whole.paths(".wal").last)
        let bytes = try #require(whole.files[path])
        let expected = try whole.start()
        var (frame, flips) = (0, 0)
        while bytes[frame] != 0 || bytes[frame + 1] != 0 {
            var image = whole
            image.files[path]?[frame + 9] ^= 1
            if [2, 3].contains(bytes[frame + 9]), let member = try? image.start() {
                #expect(
                    try member.consensus.log.entries(1..<member.consensus.log.lastIndex + 1, maximumSize: .max)
                        == expected.consensus.log.entries(1..<expected.consensus.log.lastIndex + 1, maximumSize: .max),
                    "frame at \(frame)")
            }
            frame += 8 + (Int(bytes[frame]) + Int(bytes[frame + 1]) << 8 + 7) / 8 * 8
            flips += 1
        }
        #expect(flips > 2 * Self.writes)
    }
}
