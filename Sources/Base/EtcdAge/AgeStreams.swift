import Crypto
import EtcdInvariants
import EtcdObjectStore

/// Encrypts a stream into a file that `age --decrypt` reads.
package final class AgeEncoder: ByteEncoder {
    private let key: SymmetricKey
    private var header: [UInt8]
    private var chunk: [UInt8] = []
    private var counter: UInt64 = 0
    private var isFinished = false

    package init(to keys: AgeKeys) throws {
        let fileKey = SymmetricKey(size: .bits128)
        let salt = (0..<AgeCipher.saltSize).map { _ in UInt8.random(in: 0...255) }
        header = try AgeHeader.encode(fileKey: fileKey, recipients: keys.recipients) + salt
        key = AgeCipher.derive(fileKey, salt: salt, label: "payload")
    }

    package func encode(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
        var (rest, output) = (bytes, [UInt8]())
        while !rest.isEmpty {
            // A full chunk waits for the next byte: without one it is the last.
            if chunk.count == AgeCipher.chunkSize { output += try seal(isLast: false) }
            let taken = rest.prefix(AgeCipher.chunkSize - chunk.count)
            chunk += taken
            rest = rest.dropFirst(taken.count)
        }
        return output
    }

    package func finish() throws -> [UInt8] { try seal(isLast: true) }

    private func seal(isLast: Bool) throws -> [UInt8] {
        invariant(!isFinished, "a chunk follows the last one")
        invariant(isLast || chunk.count == AgeCipher.chunkSize, "a chunk before the last one is not full")
        isFinished = isLast
        defer {
            header = []
            chunk.removeAll(keepingCapacity: true)
            counter += 1
        }
        return try header + AgeCipher.seal(chunk[...], key: key, counter: counter, isLast: isLast)
    }
}

/// Decrypts an age file. Every chunk is authenticated before it is returned.
package final class AgeDecoder: ByteSource {
    private let source: any ByteSource
    private let keys: AgeKeys
    private var input = ArraySlice<UInt8>()
    private var key: SymmetricKey?
    private var counter: UInt64 = 0
    private var isSourceAtEnd = false
    private var isAtEnd = false

    package init(_ source: any ByteSource, keys: AgeKeys) {
        self.source = source
        self.keys = keys
    }

    package func read() throws -> [UInt8]? {
        guard !isAtEnd else { return nil }
        let key = try key ?? readHeader()
        self.key = key
        let size = AgeCipher.chunkSize + AgeCipher.tagSize
        try fill(to: size + 1)
        let isLast = input.count <= size
        // Only an empty file may end with an empty chunk.
        guard let chunk = AgeCipher.open(input.prefix(size), key: key, counter: counter, isLast: isLast),
            !chunk.isEmpty || counter == 0
        else { throw AgeError.corrupt("chunk \(counter) is corrupt, truncated or out of order") }
        input = input.dropFirst(size)
        counter += 1
        isAtEnd = isLast
        return chunk.isEmpty ? nil : chunk
    }

    private func readHeader() throws -> SymmetricKey {
        try fill(to: AgeHeader.sizeLimit + AgeCipher.saltSize)
        guard let (fileKey, length) = try AgeHeader.decode(input, identities: keys.identities),
            input.count >= length + AgeCipher.saltSize
        else { throw AgeError.corrupt("the header is truncated or too long") }
        let salt = Array(input.dropFirst(length).prefix(AgeCipher.saltSize))
        input = input.dropFirst(length + salt.count)
        return AgeCipher.derive(fileKey, salt: salt, label: "payload")
    }

    private func fill(to count: Int) throws {
        guard input.count < count else { return }
        var bytes = Array(input)
        defer { input = bytes[...] }
        while bytes.count < count, !isSourceAtEnd {
            if let chunk = try source.read() { bytes += chunk } else { isSourceAtEnd = true }
        }
    }
}
