import EtcdFlags

/// Flags that may cause data loss.
extension MemberConfiguration {
    static let unsafeFlags: [FlagDefinition] = [
        .toggle(
            "force-new-cluster", false, "Force a new single-member cluster from the existing data directory."),
        .toggle("unsafe-no-fsync", false, "Disable fsync; a crash of the machine loses data."),
    ]

    /// Flags that are not settings of a member.
    static let commandFlags: [FlagDefinition] = [
        .text(
            "config-file",
            "Path to a configuration file; all other flags and environment variables but --max-cluster-version are then ignored."
        )
        .notInFile(),
        .toggle("version", false, "Print the version and exit.").notInFile(),
    ]
}
