import EtcdAge
import EtcdObjectStore
import EtcdZstd
import Foundation
import TestSupport
import Testing

/// Runs a tool of the system, and returns what it prints.
private func tool(_ words: String..., input: [UInt8] = []) throws -> [UInt8] {
    let folder = try TemporaryFolder()
    defer { withExtendedLifetime(folder) {} }
    try Data(input).write(to: URL(filePath: folder.path + "/input"))
    let (process, output) = (Process(), Pipe())
    process.executableURL = URL(filePath: "/usr/bin/" + words[0])
    process.arguments = Array(words.dropFirst())
    process.standardInput = FileHandle(forReadingAtPath: folder.path + "/input")
    process.standardOutput = output
    process.standardError = FileHandle.nullDevice
    try process.run()
    let bytes = output.fileHandleForReading.readDataToEndOfFile()
    process.waitUntilExit()
    try #require(process.terminationStatus == 0, "\(words)")
    return Array(bytes)
}

private func has(_ tool: String) -> Bool { FileManager.default.isExecutableFile(atPath: "/usr/bin/" + tool) }

/// Compressible, but different in every chunk.
private func sample(_ count: Int) -> [UInt8] {
    var random = SplitMix64(seed: UInt64(count))
    var bytes: [UInt8] = []
    while bytes.count < count { bytes += "key/\(random.next()) has the value \(bytes.count)\n".utf8 }
    return Array(bytes.prefix(count))
}

private func encode(_ bytes: [UInt8], with encoder: some ByteEncoder) throws -> [UInt8] {
    let source = ArraySource(bytes, chunkSize: 50_001)
    var output: [UInt8] = []
    while let chunk = source.read() { output += try encoder.encode(chunk[...]) }
    return try output + encoder.finish()
}

/// Every truncation, a flipped bit in every byte, and a byte too many.
private func corruptions(of bytes: [UInt8]) -> [[UInt8]] {
    var random = SplitMix64(seed: 1)
    let flipped = bytes.indices.map { index in
        var copy = bytes
        copy[index] ^= 1 << UInt8.random(in: 0..<8, using: &random)
        return copy
    }
    return bytes.indices.map { Array(bytes[..<$0]) } + flipped + [bytes + [0]]
}

/// Around the edges of age's chunks and zstd's blocks.
private let sizes = [0, 1, 65_535, 65_536, 65_537, 131_072, 300_000]

struct ZstdTests {
    private func decode(_ bytes: [UInt8], chunkSize: Int = 777) throws -> [UInt8]? {
        try ZstdDecoder(ArraySource(bytes, chunkSize: chunkSize)).readAll(limit: 1 << 20)
    }

    @Test(.enabled(if: has("zstd")), arguments: sizes) func agreesWithTheTool(size: Int) throws {
        let bytes = sample(size)
        #expect(try tool("zstd", "-d", input: encode(bytes, with: ZstdEncoder())) == bytes)
        let theirs = try tool("zstd", input: bytes)
        #expect(try decode(theirs) == bytes)
        #expect(try decode(theirs + theirs, chunkSize: 1 << 20) == bytes + bytes)
    }

    @Test func corruptionNeverGivesOtherBytes() throws {
        let bytes = sample(600)
        let packed = try ZstdEncoder().encodeAll(bytes)
        for corrupt in corruptions(of: packed) {
            // A few bits, such as those of the window's size, do not change the contents.
            if let found = try? decode(corrupt) { #expect(found == bytes && corrupt.count == packed.count) }
        }
    }

    @Test func aBombIsDecodedChunkByChunk() throws {
        let decoder = try ZstdDecoder(ArraySource(ZstdEncoder().encodeAll([UInt8](repeating: 0, count: 32 << 20))))
        var total = 0
        while let chunk = try decoder.read() {
            #expect(chunk.count <= 1 << 20)
            total += chunk.count
        }
        #expect(total == 32 << 20)
    }

    @Test(.enabled(if: has("zstd"))) func aHugeWindowIsRefused() throws {
        var packed = try ZstdEncoder().encodeAll(sample(200_000))
        // The window descriptor: 2 to the power of 10 + 14.
        packed[5] = 14 << 3
        #expect(try tool("zstd", "-d", input: packed) == sample(200_000))
        #expect(throws: ZstdError.self) { try decode(packed) }
    }
}

@Suite(.enabled(if: has("age"))) struct AgeTests {
    private let folder: TemporaryFolder
    private let identity: [UInt8]
    private let keys: AgeKeys
    private var path: String { folder.path + "/key" }

    init() throws {
        folder = try TemporaryFolder()
        identity = try tool("age-keygen")
        keys = try AgeKeys(parsing: identity)
        try Data(identity).write(to: URL(filePath: path))
    }

    private func decode(_ bytes: [UInt8], keys other: AgeKeys? = nil) throws -> [UInt8]? {
        try AgeDecoder(ArraySource(bytes, chunkSize: 7777), keys: other ?? keys).readAll(limit: 1 << 20)
    }

    @Test(arguments: sizes) func agreesWithTheTool(size: Int) throws {
        let bytes = sample(size)
        #expect(try tool("age", "-d", "-i", path, input: encode(bytes, with: AgeEncoder(to: keys))) == bytes)
        #expect(try decode(tool("age", "-e", "-i", path, input: bytes)) == bytes)
    }

    @Test func aPublicKeyEncryptsAndAnyIdentityDecrypts() throws {
        let second = try tool("age-keygen")
        let recipients = try AgeKeys(parsing: tool("age-keygen", "-y", input: second) + tool("age-keygen", "-y", path))
        #expect(!recipients.canDecrypt)
        let file = try AgeEncoder(to: recipients).encodeAll([1, 2, 3])
        #expect(try tool("age", "-d", "-i", path, input: file) == [1, 2, 3])
        #expect(try decode(file, keys: AgeKeys(parsing: tool("age-keygen") + second)) == [1, 2, 3])
        for wrong in [recipients, try AgeKeys(parsing: tool("age-keygen"))] {
            #expect(throws: AgeError.noMatchingKey) { try decode(file, keys: wrong) }
        }
    }

    @Test func everyCorruptionIsRefused() throws {
        for corrupt in corruptions(of: try AgeEncoder(to: keys).encodeAll(sample(20))) {
            #expect(throws: AgeError.self) { try decode(corrupt) }
        }
    }

    @Test(arguments: [[0, 1], [1, 0, 2], [0, 2], [0, 1, 1, 2], [0, 1, 2, 2], []])
    func chunksCannotBeDroppedOrReordered(order: [Int]) throws {
        let (file, size) = (try AgeEncoder(to: keys).encodeAll(sample(3 * 65_536)), 65_536 + 16)
        let header = Array(file.dropLast(3 * size))
        let changed = order.reduce(header) { $0 + file.dropFirst(header.count + $1 * size).prefix(size) }
        #expect(throws: AgeError.self) { try decode(changed) }
    }

    @Test func keyFilesFromWindowsAreReadAndTyposRefusedWithoutQuoting() throws {
        let text = String(decoding: identity, as: UTF8.self)
        #expect(try AgeKeys(parsing: Array(("\u{feff}" + text.replacing("\n", with: " \r\n")).utf8)).canDecrypt)
        let error = #expect(throws: AgeError.self) { try AgeKeys(parsing: identity.dropLast(9) + identity.suffix(8)) }
        #expect(error?.description.hasPrefix("line 3 of the key file is not a valid X25519 key") == true)
        #expect(throws: AgeError.invalidKeys("the key file has no key")) {
            try AgeKeys(parsing: Array("# none\n".utf8))
        }
    }
}
