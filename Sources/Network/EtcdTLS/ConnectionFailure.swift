import NIOCore
import NIOPosix
import NIOSSL

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// What went wrong with a connection or a certificate, in few words. The libraries' own texts name their functions and
/// source files.
package enum ConnectionFailure {
    /// The library's reasons, with the words that Go's users know.
    private static let known: [(String, String)] = [
        ("PEER_DID_NOT_RETURN_A_CERTIFICATE", "tls: client didn't provide a certificate"),
        ("NO_SHARED_CIPHER", "tls: no cipher suite supported by both client and server"),
        ("UNSUPPORTED_PROTOCOL", "tls: client offered only unsupported versions"),
        ("HTTP_REQUEST", "tls: first record does not look like a TLS handshake"),
        ("HTTPS_PROXY_REQUEST", "tls: first record does not look like a TLS handshake"),
        ("WRONG_VERSION_NUMBER", "tls: first record does not look like a TLS handshake"),
        // The library sends this alert where Go sends the next one, and scripts wait for Go's words.
        ("CERTIFICATE_UNKNOWN", "remote error: tls: bad certificate"),
        ("BAD_CERTIFICATE", "remote error: tls: bad certificate"),
        ("UNKNOWN_CA", "remote error: tls: unknown certificate authority"),
        ("CERTIFICATE_EXPIRED", "remote error: tls: expired certificate"),
        ("CERTIFICATE_REQUIRED", "remote error: tls: certificate required"),
        ("ALERT_PROTOCOL_VERSION", "remote error: tls: protocol version not supported"),
        ("ALERT_HANDSHAKE_FAILURE", "remote error: tls: handshake failure"),
        ("CERTIFICATE_VERIFY_FAILED", "tls: failed to verify certificate"),
        ("eofDuringHandshake", "EOF"), ("EOF during handshake", "EOF"), ("BoringSSLError.syscallError", "EOF"),
    ]

    /// The reason of `error`, for a line in the log.
    package static func text(_ error: any Error) -> String {
        switch error {
        case let error as IOError: return String(cString: strerror(error.errnoCode)).lowercased()
        case let error as NIOConnectionError:
            let cause = error.connectionErrors.first?.error ?? error.dnsAError ?? error.dnsAAAAError
            return cause.map(text) ?? "lookup \(error.host): no such host"
        case ChannelError.connectTimeout: return "i/o timeout"
        case ChannelError.ioOnClosedChannel, ChannelError.alreadyClosed, ChannelError.eof:
            return "use of closed network connection"
        case NIOSSLError.uncleanShutdown: return "unexpected EOF"
        default: return plain("\(error)")
        }
    }

    /// A library's text without its codes and source files.
    static func plain(_ text: String) -> String {
        for (mark, words) in known where text.contains(mark) { return words }
        let words = text.split(separator: " ")
        // BoringSSL's errors read `error:CODE:LIBRARY:OPENSSL_internal:REASON at FILE:LINE`.
        if let reason = words.first(where: { $0.contains("OPENSSL_internal:") })?.split(separator: ":").last {
            let parts = reason.prefix { $0.isLetter || $0.isNumber || $0 == "_" }.lowercased().split(separator: "_")
            guard let alert = parts.firstIndex(of: "alert") else { return "tls: " + parts.joined(separator: " ") }
            return "remote error: tls: " + parts[(alert + 1)...].joined(separator: " ")
        }
        return words.filter { !$0.contains(".swift:") }.joined(separator: " ")
    }
}
