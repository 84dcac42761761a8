internal import EtcdTLS
package import NIOCore

extension Etcd {
    /// TLS settings. A new connection reloads the files if they have changed, so that renewed certificates need no
    /// restart. See <doc:Encryption>.
    public struct TLS: Sendable {
        /// Certificates or a key, in PEM.
        public enum Material: Hashable, Sendable {
            /// The path of a PEM file.
            case file(String)
            /// PEM text.
            case pem(String)
        }

        /// The CA certificates for verifying servers; the system's if `nil`.
        public var trusted: Material?
        /// The client certificate, followed by any intermediate CAs.
        public var certificate: Material?
        /// The private key of ``certificate``.
        public var key: Material?
        /// The name to verify in the servers' certificates, instead of the endpoint's host.
        public var serverName: String?
        /// Whether server certificates are verified. Turning it off allows man-in-the-middle attacks.
        public var verifiesServers = true

        private let client = ClientTLS()

        /// Settings that trust `trusted`, or else the system's CAs.
        public init(trusting trusted: Material? = nil, certificate: Material? = nil, key: Material? = nil) {
            self.trusted = trusted
            self.certificate = certificate
            self.key = key
        }

        /// Prepares a connection attempt to `host`, or to `localhost` if that is nil. It may read files, so do not call
        /// it on an event loop.
        /// - Returns: a closure that creates the first handlers of each socket's pipeline, on the event loop.
        package func dialling(
            host: String?, protocols: [String] = ["h2"]
        ) throws -> @Sendable () throws -> [any ChannelHandler] {
            guard (certificate == nil) == (key == nil) else {
                throw TLSError.settings("TLS needs both certificate and key, or neither")
            }
            var texts: [String: String] = [:]
            func path(_ material: Material?, _ name: String) throws -> String {
                switch material {
                case nil: return ""
                // The settings treat an empty path as unset, and would trust the system's CAs.
                case .file(""): throw TLSError.settings("the path of \(name) is empty")
                case .file(let path) where Material.isText(path):
                    throw TLSError.settings("the path of \(name) contains PEM text; pass it as .pem")
                case .file(let path): return path
                case .pem(let text):
                    texts[name] = text
                    return name
                }
            }
            var settings = TLSSettings(
                identity: .init(
                    certificateFile: try path(certificate, "the given certificate"),
                    keyFile: try path(key, "the given key")))
            settings.trustedCAFile = try path(trusted, "the given CA")
            settings.skipsVerification = !verifiesServers
            let name = serverName.flatMap { $0.isEmpty ? nil : $0 } ?? host ?? "localhost"
            return try client.dialling(name, settings: settings, texts: texts, protocols: protocols)
        }

        /// `error` as one line in Go's wording; nil if it is not a TLS error.
        package static func reason(_ error: any Error) -> String? { ClientTLS.Failure(error)?.description }
    }
}

extension Etcd.TLS: CustomReflectable {
    /// The settings, without the loaded certificates and keys.
    public var customMirror: Swift.Mirror {
        Swift.Mirror(
            self,
            children: [
                "trusted": trusted as Any, "certificate": certificate as Any, "key": key as Any,
                "serverName": serverName as Any, "verifiesServers": verifiesServers,
            ], displayStyle: .struct)
    }
}

extension Etcd.TLS.Material: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    /// The path of a file. PEM text is never shown, because it may contain a key.
    public var description: String {
        switch self {
        case .file(let path): Self.isText(path) ? "file(<redacted>)" : "file(\(path.debugDescription))"
        case .pem: "pem(<redacted>)"
        }
    }

    /// The same as ``description``.
    public var debugDescription: String { description }

    /// A mirror without children.
    public var customMirror: Swift.Mirror { Swift.Mirror(self, children: [:]) }

    /// Whether a file's contents were given in place of its path.
    fileprivate static func isText(_ path: String) -> Bool { path.contains("-----BEGIN") }
}
