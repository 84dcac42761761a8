import CEtcdChecksum

/// The CRC-32C of 512 bytes.
@usableFromInline
package enum SectorChecksum {
    /// Small enough that a read verifies little more than it returns, and large enough that the checksums of a file take
    /// less than 1 % of its size.
    @inlinable package static var size: Int { 512 }

    /// The checksum of the sector at `start`.
    package static func of(_ start: UnsafeRawPointer) -> UInt32 {
        CRC32C.update(0, UnsafeRawBufferPointer(start: start, count: size))
    }

    /// Fills `sums` with the little-endian checksums of the sectors from `start` on.
    package static func fill(_ sums: UnsafeMutableBufferPointer<UInt32>, from start: UnsafeRawPointer) {
        fill(sums, from: start, by: CRC32C.fastest)
    }

    /// The first of the sectors from `start` on whose little-endian checksum is not the one in `sums`.
    package static func firstMismatch(of sums: UnsafeBufferPointer<UInt32>, from start: UnsafeRawPointer) -> Int? {
        firstMismatch(of: sums, from: start, by: CRC32C.fastest)
    }

    @inline(__always)
    static func fill(_ sums: UnsafeMutableBufferPointer<UInt32>, from start: UnsafeRawPointer, by method: CRC32C.Method)
    {
        guard method == .tables else {
            return cchecksum_of_sectors(start, sums.count, sums.baseAddress, method == .vectors)
        }
        for index in sums.indices { sums[index] = byTables(index, from: start) }
    }

    @inline(__always)
    static func firstMismatch(
        of sums: UnsafeBufferPointer<UInt32>, from start: UnsafeRawPointer, by method: CRC32C.Method
    ) -> Int? {
        guard method != .tables else { return sums.indices.first { sums[$0] != byTables($0, from: start) } }
        let intact = cchecksum_intact_sectors(start, sums.count, sums.baseAddress, method == .vectors)
        return intact < sums.count ? intact : nil
    }

    private static func byTables(_ sector: Int, from start: UnsafeRawPointer) -> UInt32 {
        CRC32C.updateByTables(0, UnsafeRawBufferPointer(start: start + sector * size, count: size)).littleEndian
    }

    /// The one byte whose change explains why the sector at `start` does not have the checksum `expected`, and the bits that
    /// changed. Other damage is mistaken for that once in 33,000 times.
    package static func changedByte(
        in start: UnsafeRawPointer, expected: UInt32
    ) -> (offset: Int, bits: UInt8)? {
        // The CRC is linear, so the difference is the CRC of the error alone. That is run backwards, byte by byte.
        var difference = of(start) ^ expected
        var found: [(offset: Int, bits: UInt8)] = []
        for offset in (0..<size).reversed() {
            for _ in 0..<8 {
                difference = difference >> 31 == 1 ? (difference ^ 0x82F6_3B78) << 1 | 1 : difference << 1
            }
            if let bits = UInt8(exactly: difference) { found.append((offset, bits)) }
        }
        return found.count == 1 ? found.first : nil
    }
}
