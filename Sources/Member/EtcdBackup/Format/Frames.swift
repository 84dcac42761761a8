import EtcdChecksum
import EtcdObjectStore
import EtcdWireFormat

/// Encodes a file: its magic bytes, then frames, each with a checksum of the whole file up to there.
struct FrameWriter {
    static let magic = Array("etcdbak".utf8)
    static let version: UInt8 = 1

    private var checksum: UInt32 = 0
    private var hasBegun = false

    /// The bytes that add `payload` to the file. Its length has a checksum of its own, so that a damaged one allocates nothing.
    mutating func frame(_ payload: [UInt8]) -> [UInt8] {
        var bytes = hasBegun ? [] : Self.magic + [Self.version]
        hasBegun = true
        bytes.reserveCapacity(payload.count + 20)
        for part in [Self.bytes(UInt32(payload.count)), payload] {
            checksum = CRC32C.update(checksum, part)
            bytes += part
            bytes += Self.bytes(checksum)
        }
        return bytes
    }

    static func bytes(_ number: UInt32) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { [UInt8]($0) } }
}

/// Reads a file, and hands out only what it has checked.
package final class BackupFileReader {
    package private(set) var header = BackupHeader()
    private let name: String
    private let source: any ByteSource
    private var buffered: ArraySlice<UInt8> = []
    private var frameChecksum: UInt32 = 0
    private var nextIndex: UInt64 = 0
    private var checksum: UInt32 = 0

    /// Reads the header of the file `name`.
    package init(_ source: any ByteSource, name: String) throws {
        self.name = name
        self.source = source
        let start = try take(FrameWriter.magic.count + 1)
        guard start.dropLast() == FrameWriter.magic[...] else { throw damage("it is not a file of a backup") }
        guard start.last == FrameWriter.version else {
            throw damage("it has version \(start.last ?? 0) of the format; use a release that knows it")
        }
        guard let frame = try nextFrame() else { throw damage("it is truncated") }
        header = try decoding { try frame.withUnsafeBytes { try BackupHeader(decoding: $0) } }
        (nextIndex, checksum) = (header.first, header.checksumBefore)
    }

    /// The next block; nil at the end, when the file has proved to be whole.
    package func nextBlock() throws -> [UInt8]? {
        guard let block = try nextFrame() else {
            guard nextIndex == header.end.index + 1 else { throw damage("it is truncated") }
            guard checksum == header.checksum else { throw damage("its entries do not match their checksum") }
            return nil
        }
        let isInOrder = try decoding {
            try BackupRecord.forEach(in: block) { record, _ in
                guard record.index == nextIndex, record.index <= header.end.index else { return false }
                nextIndex += 1
                checksum = record.checksum(after: checksum)
                return true
            }
        }
        guard isInOrder else { throw damage("another entry stands in the place of \(nextIndex)") }
        return block
    }

    func damage(_ reason: String) -> BackupError { .damaged(name, reason: reason) }

    private func decoding<Value>(_ body: () throws -> Value) throws -> Value {
        do { return try body() } catch { throw damage("\(error)") }
    }

    private func nextFrame() throws -> [UInt8]? {
        guard try fill() else { return nil }
        let length = try checked(4).reduce(0) { $0 << 8 | Int($1) }
        return try checked(length)
    }

    private func checked(_ count: Int) throws -> [UInt8] {
        let bytes = try take(count)
        frameChecksum = CRC32C.update(frameChecksum, bytes)
        guard try take(4) == FrameWriter.bytes(frameChecksum) else { throw damage("checksum mismatch") }
        return bytes
    }

    private func take(_ count: Int) throws -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count < count {
            guard try fill() else { throw damage("it is truncated") }
            let part = buffered.prefix(count - bytes.count)
            bytes += part
            buffered = buffered.dropFirst(part.count)
        }
        return bytes
    }

    /// Whether bytes are left.
    private func fill() throws -> Bool {
        if buffered.isEmpty { buffered = (try source.read(of: name) ?? [])[...] }
        return !buffered.isEmpty
    }
}

extension ByteSource {
    /// Reads the file `name`. Whatever is not the store's failure comes from decoding, and so is the file's.
    func read(of name: String) throws -> [UInt8]? {
        do {
            return try read()
        } catch let error as ObjectStoreError {
            throw error
        } catch {
            throw BackupError.damaged(name, reason: "\(error)")
        }
    }
}
