import EtcdClient
import EtcdCommandLine

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

extension Invocation {
    /// The TLS settings, if the flags ask for TLS.
    func tls() throws(CommandFailure) -> Etcd.TLS? {
        let files = try [GlobalFlags.trusted, GlobalFlags.certificate, GlobalFlags.key].map {
            (flag) throws(CommandFailure) in try file(flag)
        }
        let domain = self[GlobalFlags.insecureDiscovery] ? "" : self[GlobalFlags.domain]
        let skips = self[GlobalFlags.skipsVerification]
        let isWanted = !self[GlobalFlags.insecure] || skips || !domain.isEmpty || files.contains { $0 != nil }
        guard isWanted else { return nil }
        var tls = Etcd.TLS(trusting: files[0], certificate: files[1], key: files[2])
        tls.serverName = domain.isEmpty ? nil : domain
        tls.verifiesServers = !skips
        try tls.checkFiles()
        return tls
    }

    private func file(_ flag: Flag<String>) throws(CommandFailure) -> Etcd.TLS.Material? {
        let path = self[flag]
        guard !path.isEmpty else {
            guard !isTyped(flag) else {
                throw CommandFailure(.badArguments, "empty string is passed to --\(flag.name) option")
            }
            return nil
        }
        // Report this now, rather than later as a connection failure.
        guard access(path, R_OK) == 0 else {
            throw CommandFailure(.badArguments, "open \(path): \(String(cString: strerror(errno)).lowercased())")
        }
        return .file(path)
    }

    /// The credentials to authenticate with, or a token instead.
    func identity() throws -> (Etcd.Credentials?, token: String?) {
        let token = self[GlobalFlags.token]
        if !token.isEmpty { return (nil, token) }
        return (try Self.credentials(self[GlobalFlags.user], self[GlobalFlags.password], prompt: "Password: "), nil)
    }

    /// The credentials of `name[:password]` and a separate password. Prompts for a missing password.
    static func credentials(_ user: String, _ password: String, prompt: String) throws -> Etcd.Credentials? {
        guard !user.isEmpty else { return nil }
        if !password.isEmpty { return Etcd.Credentials(user: user, password: password) }
        if case (let name, let attached?) = RawText.cut(user, at: ":") {
            return Etcd.Credentials(user: name, password: attached)
        }
        return Etcd.Credentials(user: user, password: try PasswordPrompt.ask(prompt))
    }
}

extension Etcd.TLS {
    /// Rejects unusable files now, rather than later as a connection failure.
    func checkFiles() throws(CommandFailure) {
        guard (certificate == nil) == (key == nil) else {
            throw CommandFailure(.badArguments, "KeyFile and CertFile must both be present")
        }
        let paths = [trusted, certificate, key].compactMap { file -> String? in
            if case .file(let path)? = file { path } else { nil }
        }
        guard !paths.isEmpty else { return }
        do {
            // Use this very value, which caches what it reads: a pipe can be read only once.
            _ = try dialling(host: nil)
        } catch {
            throw CommandFailure(.badArguments, "cannot use the TLS files \(paths.joined(separator: ", ")): \(error)")
        }
    }
}
