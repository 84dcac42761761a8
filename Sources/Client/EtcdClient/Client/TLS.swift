internal import EtcdTLS
package import NIOCore

extension Etcd {
    /// Settings for encrypted connections. A new connection reads the files again if they have changed, so that renewed
    /// certificates need no restart. See <doc:Encryption>.
    public struct TLS: Sendable {
        /// Certificates or a key, in PEM.
        public enum Material: Hashable, Sendable {
            /// The contents of a file.
            case file(String)
            /// The text itself.
            case pem(String)
        }

        /// The certificates that the servers' must go back to; the system's if `nil`.
        public var trusted: Material?
        /// The certificate that the client presents, followed by those between it and its authority.
        public var certificate: Material?
        /// The key of ``certificate``.
        public var key: Material?
        /// The name that the servers' certificates must have, if it is not the endpoint's.
        public var serverName: String?
        /// Whether the servers' certificates are checked. Without it, anyone on the way can read and change everything.
        public var verifiesServers = true

        private let client = ClientTLS()

        /// Settings that trust `trusted`, or what the system trusts.
        public init(trusting trusted: Material? = nil, certificate: Material? = nil, key: Material? = nil) {
            self.trusted = trusted
            self.certificate = certificate
            self.key = key
        }

        /// Prepares an attempt to connect to `host`, or to `localhost` if that is nil. It may read files, so it is not for an
        /// event loop.
        /// - Returns: what makes, on the event loop, the first handlers of each socket's pipeline.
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
                // To the settings an empty path is no file, and the system's CAs would be trusted.
                case .file(""): throw TLSError.settings("the path of \(name) is empty")
                case .file(let path) where Material.isText(path):
                    throw TLSError.settings("the path of \(name) is text in PEM; give it as .pem")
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

        /// What `error` says, as one line in Go's words; nil if it is not an error of TLS.
        package static func reason(_ error: any Error) -> String? { ClientTLS.Failure(error)?.description }
    }
}

extension Etcd.TLS: CustomReflectable {
    /// The settings, without what was read from them.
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
    /// The path of a file. Text is never shown, because a key may be in any of it.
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
