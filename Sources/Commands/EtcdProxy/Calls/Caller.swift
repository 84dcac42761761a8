import EtcdRPC

/// The metadata of a client's call that the member must see.
struct Caller: Hashable {
    /// The longest token that is forwarded. etcd's JSON Web Tokens are under 1 KB. nginx closes the connection on a
    /// header of 8 KB, which this cannot reach even after Huffman coding.
    static let tokenLimit = 4_096
    /// Replaces a malformed token. A member rejects it, or ignores it while auth is disabled, as it would the original.
    static let invalidToken = "invalid"

    /// The token of an authenticated client.
    var token: String?
    /// Whether the client set require-leader.
    var needsLeader = false

    init() {}

    init(_ metadata: Metadata) {
        token = metadata.withFirst("token") { $0.map(Self.token) }
        if token == nil { token = metadata.withFirst("authorization") { $0.map(Self.token) } }
        needsLeader = metadata.withFirst("hasleader") { $0?.elementsEqual("true".utf8) ?? false }
    }

    /// The token to forward for `bytes`: never anything that could make a server close the connection that all clients
    /// share.
    static func token(_ bytes: UnsafeRawBufferPointer) -> String {
        let space = UInt8(ascii: " ")
        let isToken =
            (1...tokenLimit).contains(bytes.count) && bytes.first != space && bytes.last != space
            && bytes.allSatisfy(isOfToken)
        return isToken ? String(decoding: bytes, as: UTF8.self) : invalidToken
    }

    /// The characters of RFC 9110's credentials, with the space after a scheme such as `Bearer`.
    private static func isOfToken(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9", "-", ".", "_", "~", "+", "/", "=", " ": true
        default: false
        }
    }

    /// The metadata to forward.
    var fields: [(String, String)] {
        var fields: [(String, String)] = []
        if let token { fields.append(("token", token)) }
        if needsLeader { fields.append(("hasleader", "true")) }
        return fields
    }
}
