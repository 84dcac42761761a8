/// Bytes that are read a chunk at a time.
package protocol ByteSource: AnyObject {
    /// The next chunk, which is not empty and has at most 1 MiB; nil at the end. Only the end proves that nothing was cut off.
    func read() throws -> [UInt8]?
    /// Whether ``read()`` may be called again after it has failed, and then goes on where it was.
    var canResume: Bool { get }
}

extension ByteSource {
    package var canResume: Bool { false }
}

/// Transforms a stream, such as by compressing it. The caller passes on what each call returns.
package protocol ByteEncoder: AnyObject {
    func encode(_ bytes: ArraySlice<UInt8>) throws -> [UInt8]
    /// Returns the rest. Nothing may be encoded afterwards.
    func finish() throws -> [UInt8]
}

/// The bytes of an array.
package final class ArraySource: ByteSource {
    private var rest: ArraySlice<UInt8>
    private let chunkSize: Int

    package init(_ bytes: [UInt8], chunkSize: Int = 1 << 20) {
        rest = bytes[...]
        self.chunkSize = chunkSize
    }

    package func read() -> [UInt8]? {
        guard !rest.isEmpty else { return nil }
        defer { rest = rest.dropFirst(chunkSize) }
        return Array(rest.prefix(chunkSize))
    }
}

extension ByteSource {
    /// All that is left, or nil if that is more than `limit` bytes.
    package func readAll(limit: Int) throws -> [UInt8]? {
        var all: [UInt8] = []
        while let chunk = try read() {
            guard chunk.count <= limit - all.count else { return nil }
            all += chunk
        }
        return all
    }
}

extension ByteEncoder {
    /// Encodes a whole stream.
    package func encodeAll(_ bytes: [UInt8]) throws -> [UInt8] { try encode(bytes[...]) + finish() }
}
