import NIOSSL

/// The TLS settings of a listener or a dialler: etcd's settings for one kind of connection.
public struct TLSSettings: Sendable, Equatable {
    /// A certificate with its private key, as files in PEM.
    public struct Pair: Sendable, Equatable {
        public var certificateFile: String
        public var keyFile: String

        /// The files of one pair.
        public init(certificateFile: String, keyFile: String) {
            self.certificateFile = certificateFile
            self.keyFile = keyFile
        }

        var isEmpty: Bool { certificateFile.isEmpty && keyFile.isEmpty }
    }

    /// A version of the protocol.
    public enum Version: Sendable {
        case tls12, tls13

        var library: TLSVersion { self == .tls12 ? .tlsv12 : .tlsv13 }
    }

    /// The certificate that a listener presents, and a dialler too unless it has ``dialling``.
    public var identity: Pair
    /// The certificate that a dialler presents, if it is another one.
    public var dialling: Pair
    /// The CA file that the peer's certificate must chain to; the system's CAs if empty. A listener with this file
    /// requires client certificates.
    public var trustedCAFile = ""
    /// The file of revoked certificates (CRL) for a listener: one list in DER, or several in PEM.
    public var revocationListFile = ""
    /// Whether a listener requires a client certificate.
    public var demandsCertificate = false
    /// The peer's certificate must have one of these common names; empty allows all.
    public var allowedCommonNames: [String] = []
    /// The peer's certificate must be valid for one of these host names or addresses; empty allows all.
    public var allowedHostnames: [String] = []
    /// Whether a listener compares the addresses and names in a certificate with where the connection comes from.
    public var checksAddress = false
    /// Cipher suites of TLS 1.2, by their numbers; empty leaves it to the library. Those of TLS 1.3 are always on.
    public var cipherSuites: [UInt16] = []
    public var minimumVersion = Version.tls12
    /// The highest version; nil means no limit.
    public var maximumVersion: Version?
    /// Whether a dialler skips certificate verification.
    public var skipsVerification = false
    /// The name that a dialler verifies in the certificate, instead of the host's.
    public var serverName = ""

    /// Settings with one certificate, or with none for a dialler.
    public init(identity: Pair = Pair(certificateFile: "", keyFile: ""), dialling: Pair? = nil) {
        self.identity = identity
        self.dialling = dialling ?? Pair(certificateFile: "", keyFile: "")
    }

    /// Whether there is neither a certificate nor a key, so that a listener cannot use these settings.
    public var isEmpty: Bool { identity.isEmpty }

    /// Whether a listener requests client certificates. A CA file is enough for that.
    var verifiesClients: Bool { demandsCertificate || !trustedCAFile.isEmpty }

    /// Throws the errors that can be found without reading files.
    func check() throws(TLSError) {
        guard identity.certificateFile.isEmpty == identity.keyFile.isEmpty else {
            throw .halfPair(certificate: identity.certificateFile, key: identity.keyFile)
        }
        guard dialling.certificateFile.isEmpty == dialling.keyFile.isEmpty else {
            throw .settings(
                "ClientKeyFile and ClientCertFile must both be present or both absent: key: \(dialling.keyFile), "
                    + "cert: \(dialling.certificateFile)]")
        }
        guard allowedCommonNames.isEmpty || allowedHostnames.isEmpty else {
            throw .settings(
                "AllowedCN and AllowedHostname are mutually exclusive (cn=\(allowedCommonNames), "
                    + "hostname=\(allowedHostnames))")
        }
    }
}
