import Crypto
import EtcdBackend

/// Compresses chunks, each by itself. The executable supplies it, so that programs which embed a member need not link a library
/// for it.
package struct ChunkCompression: Sendable {
    package typealias Function = @Sendable (_ bytes: UnsafeRawBufferPointer, _ limit: Int) -> [UInt8]?

    /// What members call the format.
    package let name: String
    /// Both return nil if they fail, or if the result would be longer than the limit.
    let compress: Function
    let decompress: Function

    package init(name: String, compress: @escaping Function, decompress: @escaping Function) {
        self.name = name
        self.compress = compress
        self.decompress = decompress
    }
}

/// What precedes a chunk: its offset in the database, its length there, and its length as sent, which is shorter if it is
/// compressed (eight bytes each, big-endian); then the SHA-256 of the transfer's ID, the offset and the uncompressed bytes.
private enum ChunkHeader {
    static let numbersSize = 24
    static let size = numbersSize + SHA256.byteCount

    static func encoded(_ numbers: UInt64...) -> [UInt8] { numbers.map(\.bigEndian).withUnsafeBytes { Array($0) } }

    static func checksum(of bytes: UnsafeRawBufferPointer, at offset: Int, transfer: UInt64) -> SHA256.Digest {
        var hash = SHA256()
        hash.update(data: encoded(transfer, UInt64(offset)))
        hash.update(bufferPointer: bytes)
        return hash.finalize()
    }
}

/// Turns a database into chunks.
package struct ChunkEncoder {
    /// Gets a chunk. The body is valid during the call.
    package typealias Sink = (_ header: [UInt8], _ body: UnsafeRawBufferPointer) throws -> Void

    /// The most chunks that are sent as they are after one that did not compress. The run doubles up to this, so that encrypted
    /// values cost a thirtieth of their compression's time.
    private static let maximumRun = 32

    private let transfer: UInt64
    private let compression: ChunkCompression?
    private let chunkBytes: Int
    private var run = 0
    private var leftOfRun = 0

    package init(transfer: UInt64, compression: ChunkCompression?, limits: TransferLimits) {
        self.transfer = transfer
        self.compression = compression
        chunkBytes = min(limits.chunkBytes, TransferLimits.largestChunk)
    }

    /// Encodes `database` from `start` to its end.
    package mutating func encode(_ database: BackendSnapshot, from start: Int, to sink: Sink) throws {
        var offset = start
        try database.write(from: start) { bytes in
            try encode(bytes, at: offset, to: sink)
            offset += bytes.count
        }
    }

    package mutating func encode(_ bytes: UnsafeRawBufferPointer, at offset: Int, to sink: Sink) throws {
        for start in stride(from: 0, to: bytes.count, by: chunkBytes) {
            let chunk = UnsafeRawBufferPointer(rebasing: bytes[start...].prefix(chunkBytes))
            let compressed = compress(chunk)
            let header =
                ChunkHeader.encoded(
                    UInt64(offset + start), UInt64(chunk.count), UInt64(compressed?.count ?? chunk.count))
                + ChunkHeader.checksum(of: chunk, at: offset + start, transfer: transfer)
            if let compressed {
                try compressed.withUnsafeBytes { try sink(header, $0) }
            } else {
                try sink(header, chunk)
            }
        }
    }

    private mutating func compress(_ chunk: UnsafeRawBufferPointer) -> [UInt8]? {
        guard leftOfRun == 0 else {
            leftOfRun -= 1
            return nil
        }
        // Less than an eighth is not worth the time of both ends.
        let compressed = compression?.compress(chunk, chunk.count * 7 / 8)
        run = compressed == nil ? min(max(1, 2 * run), Self.maximumRun) : 0
        leftOfRun = run
        return compressed
    }
}

/// Finds the chunks in what one connection brings, however the bytes are split, and verifies each.
package struct ChunkDecoder: Sendable {
    private let transfer: UInt64
    private let compression: ChunkCompression?
    /// The chunk that is arriving, with its header.
    private var pending: [UInt8] = []
    private var header: (offset: Int, length: Int, sentLength: Int)?

    package init(transfer: UInt64, compression: ChunkCompression?) {
        self.transfer = transfer
        self.compression = compression
    }

    package mutating func feed(
        _ bytes: UnsafeRawBufferPointer, to sink: (_ chunk: UnsafeRawBufferPointer, _ offset: Int) throws -> Void
    ) throws {
        var rest = bytes[...]
        while !rest.isEmpty {
            let missing = ChunkHeader.size + (header?.sentLength ?? 0) - pending.count
            pending.append(contentsOf: UnsafeRawBufferPointer(rebasing: rest.prefix(missing)))
            guard rest.count >= missing else { return }
            rest = rest.dropFirst(missing)
            guard let header else {
                try readHeader()
                continue
            }
            try unpack(length: header.length) { chunk in
                let checksum = ChunkHeader.checksum(of: chunk, at: header.offset, transfer: transfer)
                guard checksum.elementsEqual(pending[ChunkHeader.numbersSize..<ChunkHeader.size]) else {
                    throw TransferError.checksumMismatch(offset: header.offset)
                }
                try sink(chunk, header.offset)
            }
            self.header = nil
            pending.removeAll(keepingCapacity: true)
        }
    }

    private mutating func readHeader() throws(TransferError) {
        let numbers = pending.withUnsafeBytes { bytes in
            (0..<3).map {
                Int(truncatingIfNeeded: UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: 8 * $0, as: UInt64.self)))
            }
        }
        let (offset, length, sentLength) = (numbers[0], numbers[1], numbers[2])
        guard offset >= 0, 0 < sentLength, sentLength <= length, length <= TransferLimits.largestChunk else {
            throw .malformedChunk
        }
        header = (offset, length, sentLength)
    }

    private func unpack(length: Int, _ body: (UnsafeRawBufferPointer) throws -> Void) throws {
        try pending[ChunkHeader.size...].withUnsafeBytes { sent in
            if sent.count == length { return try body(sent) }
            guard let chunk = compression?.decompress(sent, length), chunk.count == length else {
                throw TransferError.malformedChunk
            }
            try chunk.withUnsafeBytes(body)
        }
    }
}
