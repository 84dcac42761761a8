import CEtcdZstd
import EtcdObjectStore

package struct ZstdError: Error, Equatable, CustomStringConvertible {
    package let description: String

    init(_ reason: String) { description = "zstd: \(reason)" }
}

@discardableResult
private func checked(_ result: Int) throws(ZstdError) -> Int {
    guard ZSTD_isError(result) == 0 else { throw ZstdError(String(cString: ZSTD_getErrorName(result))) }
    return result
}

/// One block of the format, which is what the library works on at a time.
private let blockSize = 128 << 10

/// Calls the library once, and returns its result. What it has consumed is dropped from `input`, and what it has produced is
/// appended to `output`.
private func step(
    _ input: inout ArraySlice<UInt8>, _ output: inout [UInt8], scratch: inout [UInt8],
    _ call: (inout ZSTD_outBuffer, inout ZSTD_inBuffer) -> Int
) throws(ZstdError) -> Int {
    let (result, consumed, produced) = input.withUnsafeBytes { source in
        scratch.withUnsafeMutableBytes { target in
            var from = ZSTD_inBuffer(src: source.baseAddress, size: source.count, pos: 0)
            var to = ZSTD_outBuffer(dst: target.baseAddress, size: target.count, pos: 0)
            return (call(&to, &from), from.pos, to.pos)
        }
    }
    try checked(result)
    input = input.dropFirst(consumed)
    output += scratch[..<produced]
    return result
}

/// Compresses a stream into one frame with a checksum, as `zstd` does.
package final class ZstdEncoder: ByteEncoder {
    private let context: OpaquePointer
    private var scratch = [UInt8](repeating: 0, count: blockSize)

    /// `level` is at most 19: higher ones need a window that `ZstdDecoder` refuses.
    package init(level: Int = 1) throws(ZstdError) {
        guard let context = ZSTD_createCCtx() else { throw ZstdError("out of memory") }
        self.context = context
        try checked(ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, Int32(clamping: min(level, 19))))
        try checked(ZSTD_CCtx_setParameter(context, ZSTD_c_checksumFlag, 1))
    }

    deinit { ZSTD_freeCCtx(context) }

    package func encode(_ bytes: ArraySlice<UInt8>) throws(ZstdError) -> [UInt8] {
        var (input, output) = (bytes, [UInt8]())
        while !input.isEmpty { _ = try compress(&input, &output, ZSTD_e_continue) }
        return output
    }

    package func finish() throws(ZstdError) -> [UInt8] {
        var (input, output) = (ArraySlice<UInt8>(), [UInt8]())
        while try compress(&input, &output, ZSTD_e_end) != 0 {}
        return output
    }

    private func compress(
        _ input: inout ArraySlice<UInt8>, _ output: inout [UInt8], _ directive: ZSTD_EndDirective
    ) throws(ZstdError) -> Int {
        try step(&input, &output, scratch: &scratch) { [context] in ZSTD_compressStream2(context, &$0, &$1, directive) }
    }
}

/// Decompresses one or more frames. A frame's checksum is verified at its end, so bytes are unverified until `read` returns nil.
package final class ZstdDecoder: ByteSource {
    /// 8 MiB, the most that levels up to 19 use. It bounds the memory that a frame can ask for.
    private static let windowLogLimit: Int32 = 23

    private let source: any ByteSource
    private let context: OpaquePointer
    private var scratch = [UInt8](repeating: 0, count: blockSize)
    private var input = ArraySlice<UInt8>()
    private var isAfterFrame = false
    /// The library may hold more output whenever it has filled the buffer.
    private var mayHoldOutput = false

    package init(_ source: any ByteSource) throws(ZstdError) {
        guard let context = ZSTD_createDCtx() else { throw ZstdError("out of memory") }
        self.source = source
        self.context = context
        try checked(ZSTD_DCtx_setParameter(context, ZSTD_d_windowLogMax, Self.windowLogLimit))
    }

    deinit { ZSTD_freeDCtx(context) }

    package func read() throws -> [UInt8]? {
        var output: [UInt8] = []
        while output.isEmpty {
            if input.isEmpty && !mayHoldOutput {
                guard let chunk = try source.read() else {
                    guard isAfterFrame else { throw ZstdError("the data is truncated") }
                    return nil
                }
                input = chunk[...]
            }
            let wanted = try step(&input, &output, scratch: &scratch) { [context] in
                ZSTD_decompressStream(context, &$0, &$1)
            }
            isAfterFrame = wanted == 0
            mayHoldOutput = !isAfterFrame && output.count == blockSize
        }
        return output
    }
}
