import EtcdCommandLine

/// The flags that all commands take, and the variables that set them.
enum GlobalFlags {
    static let endpoints = Flag("endpoints", nil, ["127.0.0.1:2379"], "members to talk to")
    static let debug = Flag("debug", nil, false, "say on standard error what the client does")
    static let form = Flag(
        "write-out", "w", "simple", "form of the output (fields, json, protobuf, simple, table)",
        choices: OutputForm.allCases.map(\.rawValue).sorted())
    static let hex = Flag("hex", nil, false, "write keys, values and ids in hexadecimal")
    static let dialTimeout = Flag(
        "dial-timeout", nil, Duration.seconds(2), "how long connecting may take; 0 is no limit")
    static let commandTimeout = Flag(
        "command-timeout", nil, Duration.seconds(5), "how long a short command may take, without connecting")
    static let keepaliveTime = Flag(
        "keepalive-time", nil, Duration.seconds(2), "how often a silent connection is pinged; 0 is never")
    static let keepaliveTimeout = Flag(
        "keepalive-timeout", nil, Duration.seconds(6), "how long the answer to a ping may take")
    static let maximumRequest = Flag("max-request-bytes", nil, 0, "largest request to send; 0 means 2 MiB")
    static let maximumReply = Flag("max-recv-bytes", nil, 0, "largest reply to take; 0 means 2 GiB")
    static let insecure = Flag("insecure-transport", nil, true, "talk without TLS to endpoints that name no scheme")
    static let insecureDiscovery = Flag(
        "insecure-discovery", nil, true, "take endpoints without TLS from the DNS, too")
    static let skipsVerification = Flag(
        "insecure-skip-tls-verify", nil, false,
        "accept any certificate of a server (only for tests: anyone on the way can read and change everything)")
    static let certificate = Flag("cert", nil, "", "file with the certificate that this client presents")
    static let key = Flag("key", nil, "", "file with the key of the certificate")
    static let trusted = Flag("cacert", nil, "", "file with the certificates that servers' must go back to")
    static let token = Flag("auth-jwt-token", nil, "", "JSON Web Token to show instead of a user and a password")
    static let user = Flag("user", nil, "", "name[:password] to log in with; a missing password is asked for")
    static let password = Flag("password", nil, "", "password to log in with, if --user has none")
    static let domain = Flag("discovery-srv", "d", "", "domain whose SRV records name the endpoints")
    static let service = Flag("discovery-srv-name", nil, "", "name that tells the domain's clusters apart")

    static let all: [AnyFlag] = [
        endpoints.definition, debug.definition, form.definition, hex.definition, dialTimeout.definition,
        commandTimeout.definition, keepaliveTime.definition, keepaliveTimeout.definition, maximumRequest.definition,
        maximumReply.definition, insecure.definition, insecureDiscovery.definition, skipsVerification.definition,
        certificate.definition, key.definition, trusted.definition, token.definition, user.definition,
        password.definition, domain.definition, service.definition,
    ]

    /// The variable that sets a flag: `ETCDCTL_WRITE_OUT`.
    static func variable(_ flag: String) -> String {
        prefix + flag.uppercased().replacing("-", with: "_")
    }

    static let prefix = "ETCDCTL_"
    /// Variables with the prefix that are no flags.
    static let otherVariables: Set<String> = ["ETCDCTL_API", "ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"]
}
