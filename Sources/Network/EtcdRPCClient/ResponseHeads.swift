import EtcdMessages
import NIOCore
import NIOHPACK

/// A response's parsed headers or trailers.
struct ResponseHead {
    /// `:status`, 0 in trailers.
    var httpStatus = 0
    /// Whether its content type is gRPC.
    var isGRPC = false
    /// `grpc-status`, if there is one.
    var status: Int?
    /// `grpc-message`, decoded.
    var message = ""

    init(_ fields: HPACKHeaders) {
        for (name, value, _) in fields {
            switch name {
            case ":status": httpStatus = Int(value) ?? 0
            case "content-type": isGRPC = value.hasPrefix("application/grpc")
            // A status that is not a number counts as UNKNOWN, as in gRPC.
            case "grpc-status": status = Int(value) ?? 2
            case "grpc-message": message = Self.percentDecoded(value)
            default: break
            }
        }
    }

    /// The error for a response that ends without `grpc-status`.
    ///
    /// Source: gRPC, "HTTP to gRPC Status Code Mapping".
    var httpFailure: EtcdError {
        let code: RPCCode =
            switch httpStatus {
            case 400: .internal
            case 401: .unauthenticated
            case 403: .permissionDenied
            case 404: .unimplemented
            case 429, 502, 503, 504: .unavailable
            default: .unknown
            }
        return EtcdError(code, "unexpected HTTP status \(httpStatus) and no grpc-status")
    }

    /// Decodes `grpc-message`, in which `%` and bytes beyond printable ASCII are percent-encoded.
    static func percentDecoded(_ text: String) -> String {
        guard text.utf8.contains(UInt8(ascii: "%")) else { return text }
        let bytes = Array(text.utf8)
        var decoded: [UInt8] = []
        var position = 0
        while position < bytes.count {
            if bytes[position] == UInt8(ascii: "%"), position + 2 < bytes.count,
                let high = Character(UnicodeScalar(bytes[position + 1])).hexDigitValue,
                let low = Character(UnicodeScalar(bytes[position + 2])).hexDigitValue
            {
                decoded.append(UInt8(high << 4 | low))
                position += 3
            } else {
                decoded.append(bytes[position])
                position += 1
            }
        }
        return String(decoding: decoded, as: UTF8.self)
    }
}

/// Decodes response headers and trailers, and caches those that only refer to the table: after the first response, that
/// is nearly all of them.
struct ResponseHeads {
    /// More than a server's usual headers and trailers.
    private static let remembered = 16

    private var decoder = HPACKDecoder(
        allocator: ByteBufferAllocator(), maxDynamicTableSize: HPACKDecoder.maxDynamicTableSize,
        maxHeaderListSize: ClientSession.Limit.head)
    private var known: [(block: ByteBuffer, head: ResponseHead)] = []

    mutating func decode(_ block: ByteBuffer) throws -> ResponseHead {
        for one in known where one.block == block { return one.head }
        var rest = block
        let head = ResponseHead(try decoder.decodeHeaders(from: &rest))
        if !block.isOfIndexes {
            known = []
        } else if known.count < Self.remembered {
            known.append((block, head))
        }
        return head
    }
}
