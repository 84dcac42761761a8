import FoundationEssentials
import Testing

@testable import EtcdChecksum

/// The processor's instructions and the tables give the same CRC; machines with and without them share data.
@Suite struct CRC32CPathTests {
    @Test(
        arguments: [
            (Array("123456789".utf8), 0xE306_9283),
            ([UInt8](repeating: 0, count: 32), 0x8A91_36AA),
            ([UInt8](repeating: 0xff, count: 32), 0x62A8_AB43),
            ((0..<32).map { UInt8($0) }, 0x46DD_794E),
            ([], 0),
        ] as [([UInt8], UInt32)])
    func tablesGiveKnownCRCs(bytes: [UInt8], expected: UInt32) {
        #expect(bytes.withUnsafeBytes { CRC32C.updateByTables(0, $0) } == expected)
    }

    /// The tables alone would give the same results, but slowly.
    @Test func instructionsAreUsedWhereTheProcessorHasThem() throws {
        let processor = try String(contentsOfFile: "/proc/cpuinfo", encoding: .utf8)
        let words = Set(processor.split(whereSeparator: \.isWhitespace))
        #expect((CRC32C.fastest >= .instructions) == !words.isDisjoint(with: ["sse4_2", "crc32"]))
        #expect((CRC32C.fastest == .vectors) == words.isSuperset(of: ["avx512f", "vpclmulqdq"]))
    }

    private static let methods = CRC32C.Method.allCases.filter { $0 <= CRC32C.fastest }
    private let bytes = (0..<6_000).map { UInt8(truncatingIfNeeded: ($0 &* $0 &* 0x9E37_79B1) >> 17) }

    /// The lengths take in words, lanes, sectors and the distance of prefetching, with every remainder.
    @Test(arguments: methods.dropFirst())
    func allWaysAgreeAtEveryLengthAndAlignment(method: CRC32C.Method) {
        bytes.withUnsafeBytes { whole in
            for start in 0..<9 {
                var expected: UInt32 = 0xdead_beef
                for end in start..<whole.count {
                    let found = CRC32C.update(0xdead_beef, .init(rebasing: whole[start..<end]), by: method)
                    guard found == expected else {
                        Issue.record("bytes \(start)..<\(end)")
                        return
                    }
                    expected = CRC32C.updateByTables(expected, .init(rebasing: whole[end...end]))
                }
            }
        }
    }

    @Test(arguments: methods)
    func sectorsHaveTheirCRCAndAnyChangedByteIsFound(method: CRC32C.Method) throws {
        let (size, count) = (SectorChecksum.size, 10)
        var changed = bytes
        try changed.withUnsafeMutableBytes { whole in
            let start = try #require(whole.baseAddress) + 1
            var sums = [UInt32](repeating: 0, count: count)
            sums.withUnsafeMutableBufferPointer { SectorChecksum.fill($0, from: start, by: method) }
            #expect(sums == (0..<count).map { CRC32C.updateByTables(0, .init(start: start + $0 * size, count: size)) })
            func mismatch() -> Int? {
                sums.withUnsafeBufferPointer { SectorChecksum.firstMismatch(of: $0, from: start, by: method) }
            }
            #expect(mismatch() == nil)
            for offset in stride(from: 0, to: count * size, by: method == .tables ? 61 : 1) {
                whole[1 + offset] ^= 1 << (offset % 8)
                #expect(mismatch() == offset / size)
                whole[1 + offset] ^= 1 << (offset % 8)
            }
        }
    }
}
