import EtcdDataDirectory
import EtcdMemberCore
import Glibc
import Logging

/// Warns at startup about directories that others than the owner can access, because they hold the clients' data.
enum DirectoryPermission {
    private static let wanted: mode_t = 0o700

    static func check(_ paths: MemberPaths, _ logger: Logger) {
        for path in [paths.data, paths.member, paths.snapshots] {
            var information = stat()
            // A missing directory will be created with the right permission.
            guard stat(path, &information) == 0, information.st_mode & 0o777 != wanted else { continue }
            logger.warning(
                "check file permission",
                metadata: [
                    "error": .string(
                        "directory \"\(path)\" exist, but the permission is \"\(text(information.st_mode))\". The recommended "
                            + "permission is \"\(text(wanted))\" to prevent possible unprivileged access to the data")
                ])
        }
    }

    /// A mode as Go writes it, because people search the log for that form: `drwxr-xr-x`.
    static func text(_ mode: mode_t) -> String {
        let marks: [(mode_t, Character)] = [(S_ISUID, "u"), (S_ISGID, "g"), (S_ISVTX, "t")]
        var text = mode & S_IFMT == S_IFDIR ? "d" : ""
        text += marks.filter { mode & $0.0 != 0 }.map(\.1)
        if text.isEmpty { text = "-" }
        for (position, letter) in "rwxrwxrwx".enumerated() {
            text.append(mode & (0o400 >> mode_t(position)) != 0 ? letter : "-")
        }
        return text
    }
}
