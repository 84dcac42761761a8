import Crypto
import FoundationEssentials

/// ChaCha20-Poly1305 as age uses it. A chunk's nonce is its number and whether it is the last, so that chunks cannot be reordered
/// or cut off.
enum AgeCipher {
    static let chunkSize = 64 << 10
    static let tagSize = 16
    /// The random bytes between the header and the first chunk.
    static let saltSize = 16

    static func derive(_ key: SymmetricKey, salt: [UInt8], label: String) -> SymmetricKey {
        HKDF<SHA256>.deriveKey(inputKeyMaterial: key, salt: salt, info: Array(label.utf8), outputByteCount: 32)
    }

    static func seal(_ bytes: ArraySlice<UInt8>, key: SymmetricKey, counter: UInt64, isLast: Bool) throws -> [UInt8] {
        let box = try ChaChaPoly.seal(bytes, using: key, nonce: nonce(counter, isLast))
        return box.combined.withUnsafeBytes { Array($0.suffix(bytes.count + tagSize)) }
    }

    /// Nil if the chunk is not authentic.
    static func open(_ bytes: ArraySlice<UInt8>, key: SymmetricKey, counter: UInt64, isLast: Bool) -> [UInt8]? {
        guard bytes.count >= tagSize,
            let box = try? ChaChaPoly.SealedBox(
                nonce: nonce(counter, isLast), ciphertext: bytes.dropLast(tagSize), tag: bytes.suffix(tagSize))
        else { return nil }
        return (try? ChaChaPoly.open(box, using: key))?.withUnsafeBytes { Array($0) }
    }

    private static func nonce(_ counter: UInt64, _ isLast: Bool) throws -> ChaChaPoly.Nonce {
        var bytes: [UInt8] = [0, 0, 0]
        withUnsafeBytes(of: counter.bigEndian) { bytes += $0 }
        bytes.append(isLast ? 1 : 0)
        return try ChaChaPoly.Nonce(data: bytes)
    }
}
