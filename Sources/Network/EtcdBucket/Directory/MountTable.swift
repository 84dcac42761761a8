/// The format of `/etc/fstab` and `/proc/self/mounts`.
enum MountTable {
    /// A mount point at or above `path` that `planned` has and `mounted` lacks.
    static func missing(above path: String, planned: [UInt8], mounted: [UInt8]) -> String? {
        let present = points(mounted)
        // Without /proc, nothing can be told.
        guard !present.isEmpty else { return nil }
        return points(planned).first { $0 != "/" && (path + "/").hasPrefix($0 + "/") && !present.contains($0) }
    }

    private static func points(_ table: [UInt8]) -> [String] {
        String(decoding: table, as: UTF8.self).split(whereSeparator: \.isNewline).compactMap { line in
            let fields = line.split(whereSeparator: \.isWhitespace)
            guard fields.count >= 2, !fields[0].hasPrefix("#"), fields[1].hasPrefix("/") else { return nil }
            return "/" + fields[1].replacing("\\040", with: " ").split(separator: "/").joined(separator: "/")
        }
    }
}
