import Glibc
import NIOCore
import NIOSSL
import SwiftASN1
import Testing

@testable import EtcdTLS

/// The libraries' errors as they read in the log.
@Suite struct ConnectionFailureTests {
    @Test func errorsOfSocketsHaveGosWords() {
        let errors: [(any Error, String)] = [
            (IOError(errnoCode: ECONNREFUSED, reason: "connection reset (error set)"), "connection refused"),
            (IOError(errnoCode: ECONNRESET, reason: "read(descriptor:pointer:size:)"), "connection reset by peer"),
            (ChannelError.connectTimeout(.seconds(2)), "i/o timeout"),
            (ChannelError.ioOnClosedChannel, "use of closed network connection"),
            (NIOSSLError.uncleanShutdown, "unexpected EOF"),
        ]
        for (error, words) in errors { #expect(ConnectionFailure.text(error) == words) }
    }

    @Test(arguments: [
        ("SSLV3_ALERT_CERTIFICATE_UNKNOWN", "remote error: tls: bad certificate"),
        ("SSLV3_ALERT_BAD_CERTIFICATE", "remote error: tls: bad certificate"),
        ("TLSV1_ALERT_DECRYPT_ERROR", "remote error: tls: decrypt error"),
        ("DECRYPTION_FAILED_OR_BAD_RECORD_MAC", "tls: decryption failed or bad record mac"),
    ])
    func errorsOfBoringSSLLoseTheirCodesAndPaths(reason: String, words: String) {
        for place in [" at /build/ssl/tls_record.cc:592", ""] {
            let text = "sslError([Error: 268436502 error:10000416:SSL routines:OPENSSL_internal:\(reason)\(place)])"
            #expect(ConnectionFailure.plain(text) == words)
        }
    }

    @Test func errorsOfParsersLoseTheirSourceFiles() {
        let text = ConnectionFailure.text(ASN1Error.invalidASN1Object(reason: "too short"))
        #expect(text.hasSuffix("too short"))
    }
}
