import EtcdObjectStore
import Testing

@testable import EtcdBackup

@Suite struct FormatTests {
    private func logFile() throws -> [UInt8] {
        let site = Site()
        let member = site.member(leads: true)
        for letters in ["a", "bcd"] {
            site.apply(letters, on: member)
            site.run(2, member)
        }
        return try #require(site.store.objects["000001/log/00000000000000000002"])
    }

    private func read(_ bytes: [UInt8]) throws {
        let reader = try BackupFileReader(ArraySource(bytes, chunkSize: 7), name: "file")
        while try reader.nextBlock() != nil {}
    }

    @Test func everyChangedBitAndEveryCutIsNoticed() throws {
        let whole = try logFile()
        try read(whole)
        #expect(throws: BackupError.self) { try read(whole + [0]) }
        for position in whole.indices {
            #expect(throws: BackupError.self) { try read(Array(whole[..<position])) }
            for bit in 0..<8 {
                var changed = whole
                changed[position] ^= 1 << bit
                #expect(throws: BackupError.self) { try read(changed) }
            }
        }
    }

    /// With right checksums, so that the decoders see them.
    @Test func hostileFramesAreRefusedOrRead() throws {
        let reader = try BackupFileReader(ArraySource(logFile()), name: "file")
        let payloads = [reader.header.encoded, try #require(try reader.nextBlock())]
        var state: UInt64 = 27
        func below(_ bound: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % bound
        }
        var refused = 0
        for _ in 0..<2_000 {
            var changed = payloads
            let which = below(2)
            let position = below(changed[which].count)
            changed[which].replaceSubrange(
                position...position, with: below(2) == 0 ? [UInt8(below(256))] : Array(repeating: 0xff, count: 9) + [1])
            var frames = FrameWriter()
            do { try read(changed.flatMap { frames.frame($0) }) } catch is BackupError { refused += 1 }
        }
        #expect(refused > 1_000)
    }

    @Test(
        arguments: [
            ("log/00000000000000000007.zst", BackupFile.log(first: 7)),
            ("merged/00000000000000000007-00000000000000000009-2.zst.age", .merged(first: 7, last: 9, level: 2)),
            ("base/00000000000000000007-12.info.zst", .info(.init(index: 7, milliseconds: 12))),
            ("log/7.zst", nil), ("log/00000000000000000007.zst.copy", nil), ("log/18446744073709551615.zst", nil),
            ("notes", nil),
        ] as [(String, BackupFile?)])
    func namesOfOthersAreLeftAlone(_ name: String, _ file: BackupFile?) {
        #expect(BackupFile.parse(name[...])?.file == file)
    }
}
