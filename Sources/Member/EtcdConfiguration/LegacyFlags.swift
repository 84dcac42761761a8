import EtcdFlags

/// Flags of the v2 API, of the v2 proxy, and those that etcd has dropped but still accepts.
extension MemberConfiguration {
    private static let proxyReason = "the v2 proxy is not supported"

    static let legacyFlags: [FlagDefinition] = [
        .toggle("enable-v2", false, "Serve the v2 API."),
        .text("experimental-enable-v2v3", "Serve the v2 API from the v3 store under this prefix; not supported.")
            .withoutEffectInFile("emulating the v2 API on the v3 store is not supported"),
        .choice(
            "v2-deprecation", ["not-yet", "write-only", "write-only-drop-data", "gone"], "write-only",
            "Deprecation stage of the v2 store."
        )
        .withoutEffect("etcd 3.6 and later ignore it too")
        .warning(
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, "
                + "ignoring user input."),
        .choice("proxy", ["off", "readonly", "on"], "off", "v2 proxy mode; only 'off' is supported."),
        .unsigned("proxy-failure-wait", 5000, "How long the v2 proxy avoids a failed endpoint, in milliseconds.")
            .withoutEffect(proxyReason),
        .unsigned(
            "proxy-refresh-interval", 30_000, "Interval at which the v2 proxy refreshes its endpoints, in milliseconds."
        )
        .withoutEffect(proxyReason),
        .unsigned("proxy-dial-timeout", 1000, "Dial timeout of the v2 proxy, in milliseconds.").withoutEffect(
            proxyReason),
        .unsigned("proxy-write-timeout", 5000, "Write timeout of the v2 proxy, in milliseconds.").withoutEffect(
            proxyReason),
        .unsigned("proxy-read-timeout", 0, "Read timeout of the v2 proxy, in milliseconds.").withoutEffect(proxyReason),
    ]

    /// Flags of etcd's early days, which it accepts with a warning.
    static let ignoredFlags: [FlagDefinition] = [
        "cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force",
        "max-result-buffer", "max-retry-attempts", "peer-heartbeat-interval", "peer-election-timeout",
        "retry-interval", "snapshot", "v", "vv",
    ].map { FlagDefinition($0, .ignored, "", "No longer supported.").notInFile() }
}

/// The v2 API.
package struct V2Settings: Equatable, Sendable {
    /// Whether it is served.
    package var isEnabled: Bool

    init(_ settings: Settings) {
        isEnabled = settings.isOn("enable-v2")
        // It has no effect, but a value that no version of etcd knows is a mistake.
        _ = settings.choice("v2-deprecation")
        let proxy = settings.choice("proxy")
        if proxy != "off" {
            settings.note("--proxy=\(proxy): the v2 proxy is not supported (removed in v3.6); run etcd without it")
        }
        if !settings.text("experimental-enable-v2v3").isEmpty {
            settings.note(
                "--experimental-enable-v2v3: emulating the v2 API on the v3 store is not supported (removed in v3.6)")
        }
    }
}
