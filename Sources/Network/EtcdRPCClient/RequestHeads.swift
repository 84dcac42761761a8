import EtcdMessages
import NIOCore
import NIOHPACK

/// Encodes request headers.
///
/// A method's second request has the same fields as the first, which are in HPACK's table by then: its header block is
/// a dozen bytes, which stay the same until the table changes.
struct RequestHeads {
    private static let allocator = ByteBufferAllocator()

    /// The headers of every request, besides the path.
    private let common: [(String, String)]
    /// The metadata of every request, such as a token.
    private var metadata: [(String, String)] = []
    private var encoder = HPACKEncoder(allocator: Self.allocator)
    /// The header blocks that only refer to the table, by path.
    private var known: [String: ByteBuffer] = [:]
    /// The largest header list that the server accepts, counted as RFC 9113 does in section 6.5.2.
    var largest = ClientSession.Limit.head {
        didSet { known = [:] }
    }

    init(scheme: String, authority: String, userAgent: String) {
        common = [
            (":method", "POST"), (":scheme", scheme), (":authority", authority), ("te", "trailers"),
            ("content-type", "application/grpc"), ("user-agent", userAgent),
        ]
    }

    /// Sets the metadata for all later requests.
    mutating func setMetadata(_ metadata: [(String, String)]) {
        self.metadata = metadata
        known = [:]
    }

    /// The server keeps a table of `size` bytes.
    mutating func limitTable(_ size: Int) throws {
        try encoder.setDynamicTableSize(min(size, HPACKEncoder.defaultDynamicTableSize))
        known = [:]
    }

    /// The header block of a request for `path`, with fields for this request alone in `extra`.
    mutating func encode(path: String, extra: [(String, String)], withMetadata: Bool) throws(EtcdError) -> ByteBuffer {
        if extra.isEmpty, let head = known[path] { return head }
        let metadata = withMetadata ? metadata : []
        try check([(":path", path)] + common + metadata + extra)
        do {
            return try encodeChecked(path, metadata, extra)
        } catch {
            throw EtcdError(.internal, "the request's headers cannot be encoded: \(error)")
        }
    }

    /// On unacceptable headers, servers close the connection with all its calls.
    private func check(_ fields: [(String, String)]) throws(EtcdError) {
        let size = fields.reduce(0) { $0 + $1.0.utf8.count + $1.1.utf8.count + 32 }
        guard size <= largest else {
            throw EtcdError(
                .invalidArgument, "the request's headers have \(size) bytes, and the server's limit is \(largest)")
        }
        for (name, value) in fields where !value.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) {
            throw EtcdError(.invalidArgument, "the request's header \"\(name)\" has a control character")
        }
    }

    private mutating func encodeChecked(_ path: String, _ metadata: [(String, String)], _ extra: [(String, String)])
        throws -> ByteBuffer
    {
        try encoder.beginEncoding(allocator: Self.allocator)
        // Pseudo-header fields come first.
        for (name, value) in common[..<3] { try encoder.append(header: name, value: value) }
        try encoder.append(header: ":path", value: path)
        for (name, value) in common[3...] { try encoder.append(header: name, value: value) }
        for (name, value) in metadata { try encoder.append(header: name, value: value) }
        for (name, value) in extra { try encoder.appendNonIndexed(header: name, value: value) }
        let head = try encoder.endEncoding()
        if head.isOfIndexes {
            known[path] = head
        } else {
            // New fields moved all others in the table.
            known = [:]
        }
        return head
    }
}

extension ByteBuffer {
    /// Whether a block of fields only refers to the table, and thus neither changes it nor means anything else until it
    /// changes. References have their highest bit set.
    var isOfIndexes: Bool { readableBytesView.allSatisfy { $0 >= 0x80 } }
}
