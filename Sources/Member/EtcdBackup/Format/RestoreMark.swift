import EtcdDisk

/// The file in a restored member's folder that names the cluster it was restored from. The member passes that on in its lines'
/// openings, which lets a standby move to them.
package enum RestoreMark {
    private static let name = "/restored-from"

    static func write(_ clusterID: UInt64, in member: String, on disk: any Disk) throws {
        let file = try disk.open(member + name, .create)
        defer { file.close() }
        try file.write(Array(String(clusterID, radix: 16).utf8), at: 0)
        try file.synchronize()
        try disk.synchronizeDirectory(member)
    }

    /// 0 if there is none.
    package static func clusterID(in member: String, on disk: any Disk) -> UInt64 {
        guard let file = try? disk.open(member + name, .read) else { return 0 }
        defer { file.close() }
        return (try? file.read(at: 0, count: 16)).flatMap { UInt64(String(decoding: $0, as: UTF8.self), radix: 16) }
            ?? 0
    }
}
