import EtcdMembership
import EtcdTLS
import NIOHTTP1

/// Why a request to a member, or a stream from it, failed.
package enum TransportError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The URL is malformed, or its scheme is not supported.
    case url(String)
    /// The connection could not be made.
    case connect(String)
    /// The request timed out.
    case timedOut
    /// The connection ended before the response.
    case closed
    /// The response is longer than the limit.
    case tooLong
    /// The member refused.
    case status(Int, String)
    /// The member sent something that is not the peer protocol.
    case malformed(String)
    /// The member has no usable URL.
    case noURL
    /// The transport was stopped.
    case stopped

    package var description: String {
        switch self {
        case .url(let reason): return reason
        case .connect(let reason): return reason
        case .timedOut: return "timed out"
        case .closed: return "connection closed by the peer"
        case .tooLong: return "the response is too long"
        case .status(let status, let text):
            let reason = text.split(separator: "\n").first.map(String.init) ?? ""
            return reason.isEmpty ? "unexpected http status \(status)" : "\(reason) (http status \(status))"
        case .malformed(let reason): return reason
        case .noURL: return "no URL is known"
        case .stopped: return "stopped"
        }
    }
}

extension TransportError {
    /// The connection to `url` could not be made. The message is Go's.
    init(dialling url: ServiceURL, _ error: any Error) {
        let network = url.scheme == .unix || url.scheme == .unixs ? "unix" : "tcp"
        self = error as? Self ?? .connect("dial \(network) \(url.authority): \(ConnectionFailure.text(error))")
    }

    /// A connection that was made has failed.
    init(onConnection error: any Error) {
        let text = ConnectionFailure.text(error)
        if case HTTPParserError.invalidEOFState = error {
            self = .closed
            return
        }
        self = .malformed(error is HTTPParserError ? "malformed HTTP response: \(text)" : text)
    }
}
