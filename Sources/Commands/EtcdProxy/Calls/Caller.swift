import EtcdRPC

/// As whom a client calls: what its call carries and the member must see.
struct Caller: Hashable {
    /// The longest token that is handed on. etcd's JSON Web Tokens have less than 1 KB. nginx closes the connection at a field of
    /// 8 KB, which Huffman coding cannot make of this.
    static let tokenLimit = 4_096
    /// Goes in the place of what cannot be a token. A member refuses it, or ignores it while users are off, as it would the original.
    static let invalidToken = "invalid"

    /// The token of a client that has logged in.
    var token: String?
    /// Whether it wants to hear when the member has lost its leader.
    var needsLeader = false

    init() {}

    init(_ metadata: Metadata) {
        token = metadata.withFirst("token") { $0.map(Self.token) }
        if token == nil { token = metadata.withFirst("authorization") { $0.map(Self.token) } }
        needsLeader = metadata.withFirst("hasleader") { $0?.elementsEqual("true".utf8) ?? false }
    }

    /// What is handed on for the token `bytes`: nothing for which a server could close the connection that all clients share.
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

    /// The fields by which the member knows.
    var fields: [(String, String)] {
        var fields: [(String, String)] = []
        if let token { fields.append(("token", token)) }
        if needsLeader { fields.append(("hasleader", "true")) }
        return fields
    }
}
