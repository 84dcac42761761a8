import CEtcdChecksum

/// The CRC-32C of 512 bytes.
@usableFromInline
package enum SectorChecksum {
    /// Small enough that a read verifies little more than it returns, and large enough that the checksums of a file take
    /// less than 1 % of its size.
    @inlinable package static var size: Int { 512 }

    private static let hasInstructions: Bool = {
        if CRC32C.hasInstructions { cchecksum_prepare_sectors() }
        return CRC32C.hasInstructions
    }()

    /// The checksum of the sector at `start`.
    package static func of(_ start: UnsafeRawPointer) -> UInt32 {
        if hasInstructions { return cchecksum_crc32c_sector(start) }
        return CRC32C.updateByTables(0, UnsafeRawBufferPointer(start: start, count: size))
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
