import EtcdClient
import EtcdCommandLine
import Logging

/// The flags that lead to one cluster, under `etcdctl`'s names.
struct ClusterFlags {
    private let endpoints: Flag<[String]>
    private let trusted: Flag<String>
    private let certificate: Flag<String>
    private let key: Flag<String>
    private let user: Flag<String>
    /// A password in a flag could be read by every user of the machine.
    private let passwordVariable: String

    init(prefix: String, endpoints usual: [String], _ help: String) {
        passwordVariable = "ETCD_SERVICES_\(prefix.uppercased().replacing("-", with: "_"))PASSWORD"
        endpoints = Flag(prefix + "endpoints", nil, usual, help)
        trusted = Flag(prefix + "cacert", nil, "", "CA file for verifying the members of --\(prefix)endpoints")
        certificate = Flag(prefix + "cert", nil, "", "client certificate file for --\(prefix)endpoints")
        key = Flag(prefix + "key", nil, "", "private key file for --\(prefix)cert")
        user = Flag(prefix + "user", nil, "", "user to authenticate as, with the password in $\(passwordVariable)")
    }

    var definitions: [AnyFlag] { [endpoints.definition] + [trusted, certificate, key, user].map(\.definition) }

    /// Nil if there are no endpoints.
    func client(_ invocation: Invocation, _ logger: Logger) throws -> Etcd? {
        let found = try Etcd.Endpoint.list(invocation[endpoints].joined(separator: ","))
        guard !found.isEmpty else {
            if let stray = [trusted, certificate, key, user].first(where: invocation.has) {
                throw CommandFailure(.error, "--\(stray.name) needs --\(endpoints.name)")
            }
            return nil
        }
        var configuration = Etcd.Configuration(endpoints: found)
        configuration.logger = logger
        // What a pause of the watch saves in round trips is not worth the memory.
        configuration.watchBufferBytes = 1 << 20
        let files = [trusted, certificate, key].map {
            invocation.has($0) ? Etcd.TLS.Material.file(invocation[$0]) : nil
        }
        if files.contains(where: { $0 != nil }) {
            let tls = Etcd.TLS(trusting: files[0], certificate: files[1], key: files[2])
            // Unusable files are reported now, rather than later as a connection failure.
            _ = try tls.dialling(host: nil)
            configuration.tls = tls
        }
        if invocation.has(user) {
            guard let password = ProcessEnvironment.value(passwordVariable), !invocation[user].contains(":") else {
                throw CommandFailure(.error, "--\(user.name) takes a name, and the password is in $\(passwordVariable)")
            }
            configuration.credentials = Etcd.Credentials(user: invocation[user], password: password)
        }
        return try Etcd(configuration)
    }
}
