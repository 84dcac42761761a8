import EtcdFileText
import NIOCore
import NIOSSL

/// The loaded and checked contents of the TLS files, for any number of connections.
struct Materials: Sendable {
    let context: NIOSSLContext
    /// Verifies the peer's certificate; nil if none is requested.
    let verifier: ChainVerifier?
    let revocations: RevocationList?
    /// What could not be used in the files; the rest is in use.
    private(set) var warnings: [String] = []
    /// For a listener, the validity period of each certificate file.
    private(set) var validities: [CertificateValidity] = []

    enum Role: Sendable {
        /// Listens, and speaks the protocols in this order of preference.
        case listener(protocols: [String])
        case dialler(protocols: [String])
    }

    /// Reads the files that `settings` name.
    /// - Parameter texts: PEM texts that replace files, by their names in `settings`.
    init(_ settings: TLSSettings, role: Role, texts: [String: String] = [:]) throws(TLSError) {
        try settings.check()
        let trusted = settings.trustedCAFile.isEmpty ? nil : try TrustedFile(settings.trustedCAFile, texts: texts)
        let roots = trusted?.certificates
        warnings = trusted?.warnings ?? []
        switch role {
        case .listener(let protocols):
            guard !settings.isEmpty else { throw .halfPair(certificate: "", key: "") }
            let pair = try LoadedPair(settings.identity)
            var configuration = TLSConfiguration.makeServerConfiguration(
                certificateChain: pair.chain, privateKey: pair.key)
            if settings.verifiesClients {
                verifier = ChainVerifier(roots: roots, purpose: .client)
                configuration.certificateVerification = .noHostnameVerification
                // The names tell clients which of their certificates to present. The verifier makes the check itself.
                configuration.trustRoots = .certificates(
                    (roots ?? []).compactMap { try? NIOSSLCertificate(bytes: $0.bytes, format: .der) })
                configuration.sendCANameList = true
            } else {
                verifier = nil
                configuration.certificateVerification = .none
            }
            // A listener does not present this certificate, but a mistake in it should be found now.
            let dialling = settings.dialling.isEmpty ? nil : try LoadedPair(settings.dialling)
            let authorities = CertificateValidity(trusted: roots ?? [], path: settings.trustedCAFile)
            // One file may be named twice.
            for case let found? in [pair.validity, dialling?.validity, authorities]
            where !validities.contains(where: { $0.path == found.path }) {
                validities.append(found)
            }
            revocations = try Self.revocations(settings.revocationListFile)
            context = try Self.context(configuration, settings, protocols, pair: settings.identity)
        case .dialler(let protocols):
            var configuration = TLSConfiguration.makeClientConfiguration()
            let files = settings.dialling.isEmpty ? settings.identity : settings.dialling
            if !files.isEmpty {
                let pair = try LoadedPair(files, texts: texts)
                configuration.certificateChain = pair.chain
                configuration.privateKey = pair.key
            }
            if roots == nil, SystemAuthorities.areInKeychain, !settings.skipsVerification {
                // By default the library has the system check the chain and the name.
                verifier = nil
            } else {
                verifier = settings.skipsVerification ? nil : ChainVerifier(roots: roots, purpose: .server)
                configuration.certificateVerification = settings.skipsVerification ? .none : .noHostnameVerification
                // The verifier has the roots; the library would read the system's for nothing.
                configuration.trustRoots = .certificates([])
            }
            revocations = nil
            context = try Self.context(configuration, settings, protocols, pair: files)
        }
    }

    private static func context(
        _ base: TLSConfiguration, _ settings: TLSSettings, _ protocols: [String], pair: TLSSettings.Pair
    ) throws(TLSError) -> NIOSSLContext {
        var configuration = base
        configuration.minimumTLSVersion = settings.minimumVersion.library
        configuration.maximumTLSVersion = settings.maximumVersion?.library
        configuration.applicationProtocols = protocols
        configuration.shutdownTimeout = shutdownTimeout
        configuration.curves = [.x25519_MLKEM768, .x25519, .secp256r1, .secp384r1, .secp521r1]
        configuration.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384, .rsaPssRsaeSha384,
            .rsaPkcs1Sha384, .ecdsaSecp521R1Sha512, .rsaPssRsaeSha512, .rsaPkcs1Sha512, .ed25519,
        ]
        try choose(settings, &configuration)
        do {
            return try NIOSSLContext(configuration: configuration)
        } catch NIOSSLError.failedToLoadPrivateKey {
            throw .mismatch(certificate: pair.certificateFile, key: pair.keyFile)
        } catch {
            // The library has other errors too for a pair that does not match. Both parts were readable before.
            if "\(error)".contains("KEY_VALUES_MISMATCH") || "\(error)".contains("KEY_TYPE_MISMATCH") {
                throw .mismatch(certificate: pair.certificateFile, key: pair.keyFile)
            }
            throw .library(ConnectionFailure.text(error))
        }
    }

    private static func choose(_ settings: TLSSettings, _ configuration: inout TLSConfiguration) throws(TLSError) {
        if settings.cipherSuites.isEmpty { return }
        let suites = settings.cipherSuites.filter { CipherSuites.served.contains($0) }
        if !suites.isEmpty {
            configuration.cipherSuiteValues = suites.map { NIOTLSCipher($0) }
        } else if settings.cipherSuites.contains(where: { CipherSuites.ofTLS13.contains($0) }),
            settings.maximumVersion != .tls12
        {
            // Nothing is left for TLS 1.2.
            configuration.minimumTLSVersion = .tlsv13
        } else {
            throw .settings("none of the given TLS cipher suites is supported")
        }
    }

    /// How long a connection that is being closed waits for the peer's `close_notify`.
    private static let shutdownTimeout = TimeAmount.milliseconds(500)

    private static func revocations(_ path: String) throws(TLSError) -> RevocationList? {
        if path.isEmpty { return nil }
        let bytes = try SmallFile.bytes(of: path)
        do throws(RevocationList.Malformed) {
            return try RevocationList(parsing: bytes)
        } catch {
            throw .malformedRevocationList(path: path, reason: error.description)
        }
    }
}

private func contents(of path: String, _ texts: [String: String]) throws(TLSError) -> [UInt8] {
    if let text = texts[path] { return Array(text.utf8) }
    return try SmallFile.bytes(of: path)
}

/// A file of trusted certificates. Certificates that cannot be used are left out with a warning, because companies'
/// files hold CAs of all ages.
struct TrustedFile {
    private(set) var certificates: [ChainCertificate] = []
    private(set) var warnings: [String] = []

    init(_ path: String, texts: [String: String] = [:]) throws(TLSError) {
        let blocks = PEMBlocks(try contents(of: path, texts)).blocks.filter { $0.kind.hasSuffix("CERTIFICATE") }
        guard !blocks.isEmpty else { throw .noCertificate(path: path) }
        for (index, block) in blocks.enumerated() {
            let place = "certificate \(index + 1) of \(path)"
            do {
                let certificate = try ChainCertificate(block.bytes)
                certificates.append(certificate)
                if case .unusable(let kind) = certificate.key {
                    let name = CertificateNames(certificate).commonName
                    warnings.append("\(place) (\"\(name)\") has an unsupported key: \(kind)")
                }
            } catch {
                warnings.append("\(place) is left out: \(ConnectionFailure.text(error))")
            }
        }
    }
}

/// A certificate with its intermediate certificates, and its key.
private struct LoadedPair {
    let chain: [NIOSSLCertificateSource]
    let key: NIOSSLPrivateKeySource
    let validity: CertificateValidity?

    init(_ files: TLSSettings.Pair, texts: [String: String] = [:]) throws(TLSError) {
        let certificates = try contents(of: files.certificateFile, texts)
        let keys = try contents(of: files.keyFile, texts)
        let shown = PEMBlocks(certificates).blocks.filter { $0.kind == "CERTIFICATE" }
        guard !shown.isEmpty else { throw .noCertificate(path: files.certificateFile) }
        validity = CertificateValidity(
            chain: shown.compactMap { try? ChainCertificate($0.bytes) }, path: files.certificateFile)
        // In an older form of key file, a header line says that the key is encrypted.
        let isLocked = FileText.decode(keys)?.contains("ENCRYPTED") == true
        let secret = PEMBlocks(keys).blocks.first { $0.kind.hasSuffix("PRIVATE KEY") }
        if isLocked { throw .encryptedKey(path: files.keyFile) }
        guard let secret else { throw .noKey(path: files.keyFile) }
        do {
            chain = try shown.map { .certificate(try NIOSSLCertificate(bytes: $0.bytes, format: .der)) }
        } catch {
            throw .malformedCertificate(path: files.certificateFile, reason: ConnectionFailure.text(error))
        }
        do {
            key = .privateKey(try NIOSSLPrivateKey(bytes: Array(secret.text.utf8), format: .pem))
        } catch {
            throw .malformedKey(path: files.keyFile)
        }
    }
}
