import Synchronization

/// What this program was built from, for `--version` and the metrics.
package enum BuildInformation {
    /// The release and commit of swift-etcd. The executable sets them, because a commit in this module would have it
    /// compiled again after each one. A program that embeds a member leaves them out.
    package static let release = Mutex<(number: String, commit: String)?>(nil)

    /// The compiler's language version.
    package static var compiler: String {
        #if compiler(>=6.3)
            "6.3 or later"
        #else
            "6.2"
        #endif
    }

    /// The system and processor.
    package static var platform: String {
        #if arch(x86_64)
            "linux/amd64"
        #elseif arch(arm64)
            "linux/arm64"
        #else
            "linux"
        #endif
    }
}
