import EtcdBackup
import EtcdDisk

/// Judges a backup to which an operator's mistakes have brought any number of histories. Each key is put once and never deleted
/// (``Ledger``), so one state leads to another only if that has all its keys.
struct HistoriesCheck {
    let archive: BackupArchive

    static func keys(in replay: Replay) throws -> Set<String> { Set(try replay.applier.store.contents().keys) }

    /// The newest state of each line that has a base. A replay compares every write with what its member recorded.
    func ends() throws -> [Int: Set<String>] {
        var ends: [Int: Set<String>] = [:]
        for contents in try BackupCatalog(archive).lines where contents.span != nil {
            let disk = MemoryDisk()
            try disk.createDirectory("restore")
            let restoration = try BackupRestoration(archive, target: .newest, line: contents.line.number)
            ends[contents.line.number] = try Self.keys(in: restoration.replay(to: "restore/db", on: disk).replay)
        }
        return ends
    }

    /// A restore that is told no line takes one that all others lead to, or refuses.
    func requireNoChoice() throws {
        let ends = try ends()
        guard let chosen = try? BackupCatalog(archive).line(for: .newest).line.number, let keys = ends[chosen] else {
            return
        }
        try Self.require(ends, within: [keys], "a restore chooses line \(chosen)")
    }

    static func require(_ ends: [Int: Set<String>], within kept: [Set<String>], _ event: String) throws {
        guard let lost = ends.filter({ end in !kept.contains(where: end.value.isSubset) }).keys.min() else { return }
        throw SweepViolation(description: "\(event), and so gives up keys of line \(lost)")
    }
}
