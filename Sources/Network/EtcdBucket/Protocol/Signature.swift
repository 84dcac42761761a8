import Crypto
import EtcdGoText
import FoundationEssentials

struct Credentials: Sendable, Equatable, CustomStringConvertible, CustomReflectable {
    var keyID: String
    var secret: String
    var sessionToken: String?

    var description: String { "credentials" }
    var customMirror: Mirror { Mirror(self, children: [:]) }
    var secrets: [String] { [keyID, secret, sessionToken].compactMap { $0 } }

    /// Whether they can stand in a header.
    var isWellFormed: Bool {
        !secret.isEmpty
            && [keyID, sessionToken ?? keyID].allSatisfy {
                !$0.isEmpty && $0.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f }
            }
    }
}

/// AWS Signature Version 4, as S3 wants it: paths are escaped once and not normalised.
struct Signature {
    var credentials: Credentials
    var region: String
    /// Seconds since 1970.
    var time: Int64

    static func hash(_ bytes: [UInt8]) -> String { Digits.hexadecimal(SHA256.hash(data: bytes)) }

    /// `headers`, whose names are in lower case and include `host`, with those of the signature. All of them are signed.
    func sign(
        method: String, escapedPath: String, query: [String: String], headers: [String: String], bodyHash: String
    ) -> [String: String] {
        let stamp = GoTime.dateAndTime(seconds: time).filter { $0 != "-" && $0 != ":" } + "Z"
        var headers = headers
        headers["x-amz-date"] = stamp
        headers["x-amz-content-sha256"] = bodyHash
        headers["x-amz-security-token"] = credentials.sessionToken
        let sorted = headers.sorted { $0.key < $1.key }
        let names = sorted.map(\.key).joined(separator: ";")
        let lines = sorted.map { "\($0.key):\($0.value.split(separator: " ").joined(separator: " "))\n" }.joined()
        let request = [method, escapedPath, URLParts.query(query), lines, names, bodyHash].joined(separator: "\n")
        let steps = [String(stamp.prefix(8)), region, "s3", "aws4_request"]
        let scope = steps.joined(separator: "/")
        let text = "AWS4-HMAC-SHA256\n\(stamp)\n\(scope)\n\(Self.hash(Array(request.utf8)))"
        let signature = (steps + [text]).reduce(Array("AWS4\(credentials.secret)".utf8)) { key, step in
            Array(HMAC<SHA256>.authenticationCode(for: Array(step.utf8), using: SymmetricKey(data: key)))
        }
        headers["authorization"] =
            "AWS4-HMAC-SHA256 Credential=\(credentials.keyID)/\(scope), SignedHeaders=\(names), "
            + "Signature=\(Digits.hexadecimal(signature))"
        return headers
    }
}
