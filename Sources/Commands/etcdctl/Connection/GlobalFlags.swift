import EtcdCommandLine

/// The flags that all commands take, and the variables that set them.
enum GlobalFlags {
    static let endpoints = Flag("endpoints", nil, ["127.0.0.1:2379"], "comma-separated member endpoints")
    static let debug = Flag("debug", nil, false, "log the client's activity to standard error")
    static let form = Flag(
        "write-out", "w", "simple", "output format: simple, fields, json, protobuf or table",
        choices: OutputForm.allCases.map(\.rawValue).sorted())
    static let hex = Flag("hex", nil, false, "print keys, values and IDs in hexadecimal")
    static let dialTimeout = Flag(
        "dial-timeout", nil, Duration.seconds(2), "timeout for connecting; 0 means none")
    static let commandTimeout = Flag(
        "command-timeout", nil, Duration.seconds(5), "timeout for short commands, not counting the time to connect")
    static let keepaliveTime = Flag(
        "keepalive-time", nil, Duration.seconds(2), "interval of keepalive pings on an idle connection; 0 disables them"
    )
    static let keepaliveTimeout = Flag(
        "keepalive-timeout", nil, Duration.seconds(6), "timeout of a keepalive ping")
    static let maximumRequest = Flag("max-request-bytes", nil, 0, "largest request to send, in bytes; 0 means 2 MiB")
    static let maximumReply = Flag("max-recv-bytes", nil, 0, "largest response to accept, in bytes; 0 means 2 GiB")
    static let insecure = Flag("insecure-transport", nil, true, "connect without TLS to endpoints that have no scheme")
    static let insecureDiscovery = Flag(
        "insecure-discovery", nil, true, "also accept discovered endpoints without TLS")
    static let skipsVerification = Flag(
        "insecure-skip-tls-verify", nil, false,
        "do not verify server certificates (for testing only: it allows man-in-the-middle attacks)")
    static let certificate = Flag("cert", nil, "", "TLS client certificate file")
    static let key = Flag("key", nil, "", "private key file for --cert")
    static let trusted = Flag("cacert", nil, "", "CA file for verifying server certificates")
    static let token = Flag(
        "auth-jwt-token", nil, "", "JSON Web Token to authenticate with, instead of a user and password")
    static let user = Flag("user", nil, "", "name[:password] to authenticate with; prompts for a missing password")
    static let password = Flag("password", nil, "", "password for --user, which is then taken as a name only")
    static let domain = Flag("discovery-srv", "d", "", "DNS domain whose SRV records list the endpoints")
    static let service = Flag("discovery-srv-name", nil, "", "suffix of the SRV service name, to select a cluster")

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
    /// Variables with the prefix that do not set flags.
    static let otherVariables: Set<String> = ["ETCDCTL_API", "ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"]
}
