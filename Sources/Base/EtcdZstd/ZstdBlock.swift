import CEtcdZstd

/// Compresses bytes that are in memory as a whole, to one frame without a checksum.
package enum ZstdBlock {
    /// Nil if the frame would be longer than `limit`.
    package static func compress(_ bytes: UnsafeRawBufferPointer, limit: Int) -> [UInt8]? {
        output(limit: limit) { ZSTD_compress($0, limit, bytes.baseAddress, bytes.count, 1) }
    }

    /// Nil if `bytes` are not frames, or hold more than `limit` bytes.
    package static func decompress(_ bytes: UnsafeRawBufferPointer, limit: Int) -> [UInt8]? {
        output(limit: limit) { ZSTD_decompress($0, limit, bytes.baseAddress, bytes.count) }
    }

    private static func output(limit: Int, _ call: (UnsafeMutableRawPointer?) -> Int) -> [UInt8]? {
        var hasFailed = false
        let output = [UInt8](unsafeUninitializedCapacity: limit) { buffer, count in
            let result = call(buffer.baseAddress)
            hasFailed = ZSTD_isError(result) != 0
            count = hasFailed ? 0 : result
        }
        return hasFailed ? nil : output
    }
}
