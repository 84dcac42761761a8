import Crypto
import EtcdGoText
import FoundationEssentials

/// The header of an age file (age-encryption.org/v1): the file key, wrapped for each recipient, and a MAC.
enum AgeHeader {
    private typealias Exchange = Curve25519.KeyAgreement

    /// Ten times what `AgeKeys.limit` recipients need.
    static let sizeLimit = 64 << 10
    private static let version = "age-encryption.org/v1"
    private static let columns = 64

    static func encode(fileKey: SymmetricKey, recipients: [[UInt8]]) throws -> [UInt8] {
        var text = version + "\n"
        for recipient in recipients {
            let ephemeral = Exchange.PrivateKey()
            let share = Array(ephemeral.publicKey.rawRepresentation)
            guard let key = wrappingKey(ephemeral, with: recipient, salt: share + recipient) else {
                throw AgeError.invalidKeys("a public key in the key file is not usable")
            }
            let wrapped = try fileKey.withUnsafeBytes {
                try AgeCipher.seal(Array($0)[...], key: key, counter: 0, isLast: false)
            }
            text += "-> X25519 \(base64(share))\n\(base64(wrapped))\n"
        }
        text += "---"
        let mac = HMAC<SHA256>.authenticationCode(for: Array(text.utf8), using: macKey(fileKey))
        return Array("\(text) \(base64(Array(mac)))\n".utf8)
    }

    /// The file key and the header's length; nil if `bytes` end inside the header.
    static func decode(_ bytes: ArraySlice<UInt8>, identities: [[UInt8]]) throws(AgeError) -> (SymmetricKey, Int)? {
        let first = Array((version + "\n").utf8)
        guard first.starts(with: bytes.prefix(first.count)) else { throw .corrupt("this is not an age file") }
        var rest = bytes.prefix(sizeLimit).dropFirst(first.count)
        func nextLine() -> ArraySlice<UInt8>? {
            guard let end = rest.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
            defer { rest = rest[(end + 1)...] }
            return rest[..<end]
        }
        let malformed = AgeError.corrupt("the header is malformed")
        var stanzas: [(share: [UInt8], wrapped: [UInt8])] = []
        while let line = nextLine() {
            let words = line.split(separator: UInt8(ascii: " "), omittingEmptySubsequences: false)
            guard words.count >= 2, words.allSatisfy({ !$0.isEmpty }) else { throw malformed }
            if words[0].elementsEqual("---".utf8) {
                guard words.count == 2, let mac = unbase64(words[1]) else { throw malformed }
                guard let key = unwrap(stanzas, identities) else { throw .noMatchingKey }
                let signed = Array(bytes[..<words[0].endIndex])
                guard HMAC<SHA256>.isValidAuthenticationCode(mac, authenticating: signed, using: macKey(key)) else {
                    throw .corrupt("the header's MAC does not match")
                }
                return (key, rest.startIndex - bytes.startIndex)
            }
            guard words[0].elementsEqual("->".utf8) else { throw malformed }
            var body: [UInt8] = []
            while true {
                guard let line = nextLine() else { return nil }
                guard line.count <= columns, let part = unbase64(line) else { throw malformed }
                body += part
                if line.count < columns { break }
            }
            guard words[1].elementsEqual("X25519".utf8) else { continue }
            guard words.count == 3, let share = unbase64(words[2]), share.count == 32, body.count == 32 else {
                throw malformed
            }
            stanzas.append((share, body))
        }
        return nil
    }

    private static func unwrap(_ stanzas: [(share: [UInt8], wrapped: [UInt8])], _ identities: [[UInt8]])
        -> SymmetricKey?
    {
        for identity in identities.compactMap({ try? Exchange.PrivateKey(rawRepresentation: $0) }) {
            let recipient = Array(identity.publicKey.rawRepresentation)
            for (share, wrapped) in stanzas {
                if let key = wrappingKey(identity, with: share, salt: share + recipient),
                    let fileKey = AgeCipher.open(wrapped[...], key: key, counter: 0, isLast: false)
                {
                    return SymmetricKey(data: fileKey)
                }
            }
        }
        return nil
    }

    /// Nil for a point of low order, with which everybody knows the secret.
    private static func wrappingKey(_ own: Exchange.PrivateKey, with other: [UInt8], salt: [UInt8]) -> SymmetricKey? {
        guard let secret = try? own.sharedSecretFromKeyAgreement(with: Exchange.PublicKey(rawRepresentation: other)),
            secret.withUnsafeBytes({ $0.reduce(0, |) }) != 0
        else { return nil }
        return AgeCipher.derive(SymmetricKey(data: secret), salt: salt, label: version + "/X25519")
    }

    private static func macKey(_ fileKey: SymmetricKey) -> SymmetricKey {
        AgeCipher.derive(fileKey, salt: [], label: "header")
    }

    private static func base64(_ bytes: [UInt8]) -> String { Base64.encode(bytes).filter { $0 != "=" } }

    /// The format allows only the canonical form, without padding.
    private static func unbase64(_ text: ArraySlice<UInt8>) -> [UInt8]? {
        Base64.decode(unpadded: text).flatMap { base64($0).utf8.elementsEqual(text) ? $0 : nil }
    }
}
