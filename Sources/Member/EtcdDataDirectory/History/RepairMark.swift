import EtcdApplier
import EtcdBackend
import EtcdBolt
import EtcdConfiguration
import EtcdDisk
import EtcdLineage
import EtcdWriteAheadLog

/// The file `member/repair`: why a member does not use its database, and which file of which cluster that is about.
///
/// It is text: lines of `name: value`, an empty line, and the reason. Earlier releases wrote the reason alone, and an empty file is
/// an operator's decision to give way.
package struct RepairMark {
    package private(set) var damage: DatabaseDamage
    private var clusterID: UInt64?
    /// The file's consistent index; nil if it could not be read.
    private var index: UInt64?
    private var isEmpty = false
    /// Whether the file was seen to have writes that its cluster lacks. After the cluster's next compaction nothing would show that.
    private(set) var hasOwnWrites = false
    /// Why the member waits for a person, if it does.
    package private(set) var relation: Lineage.Relation?
    private let paths: MemberPaths
    private let disk: any Disk

    private static let maximumReason = 4_096

    private var file: SmallFile { SmallFile(DirectoryMark.repair.rawValue, in: paths.member, on: disk) }
    private var decisions: DecisionFile { DecisionFile(in: paths.member, on: disk) }
    private var currentIndex: UInt64? { try? Backend.consistentIndex(in: paths.database, on: disk) }

    /// A mark for the file that is there now.
    init(_ damage: DatabaseDamage, clusterID: UInt64, _ paths: MemberPaths, on disk: any Disk) {
        self.damage = damage
        self.clusterID = clusterID
        self.paths = paths
        self.disk = disk
        index = currentIndex
    }

    /// Nil if the directory has none.
    package init?(_ paths: MemberPaths, on disk: any Disk) {
        self.paths = paths
        self.disk = disk
        damage = DatabaseDamage("an earlier run has left \(DirectoryMark.repair.path(paths))")
        guard file.exists else { return nil }
        guard let bytes = file.read() else { return }
        isEmpty = bytes.isEmpty
        let text = String(decoding: bytes, as: UTF8.self)
        guard text.hasPrefix("kind: "), let gap = text.firstRange(of: "\n\n") else {
            if !isEmpty { damage.description = text }
            return
        }
        var fields: [Substring: Substring] = [:]
        for line in text[..<gap.lowerBound].split(separator: "\n") {
            if let colon = line.firstRange(of: ": ") { fields[line[..<colon.lowerBound]] = line[colon.upperBound...] }
        }
        damage.description = String(text[gap.upperBound...])
        // A kind of a later release waits for a person.
        damage.kind = DatabaseDamage.Kind(rawValue: String(fields["kind"] ?? "")) ?? .ahead
        if let keys = Int(fields["keys"] ?? ""), let revision = Int64(fields["revision"] ?? "") {
            damage.contents = StoreContents(keys: keys, revision: revision)
        }
        clusterID = UInt64(fields["cluster"] ?? "", radix: 16)
        index = UInt64(fields["index"] ?? "")
        relation = Lineage.Relation(rawValue: String(fields["waits"] ?? ""))
        hasOwnWrites = fields["own-writes"] != nil
    }

    func write() throws(DiskError) {
        if file.exists { try disk.synchronizeDirectory(paths.member) } else { try rewrite() }
    }

    mutating func noteOwnWrites() throws(DiskError) {
        hasOwnWrites = true
        try rewrite()
    }

    /// If it cannot be written, the next leader tells it again.
    package mutating func note(_ relation: Lineage.Relation?) {
        // A file that an operator has emptied or removed stays so.
        if exchange(&self.relation, with: relation) != relation, file.read()?.isEmpty == false { try? rewrite() }
    }

    private func rewrite() throws(DiskError) {
        var text = "kind: \(damage.kind.rawValue)\n"
        if let clusterID { text += "cluster: \(String(clusterID, radix: 16))\n" }
        if let index { text += "index: \(index)\n" }
        if let relation { text += "waits: \(relation.rawValue)\n" }
        if hasOwnWrites { text += "own-writes: yes\n" }
        if let contents = damage.contents { text += "keys: \(contents.keys)\nrevision: \(contents.revision)\n" }
        try file.write(Array(text.utf8) + [0x0a] + damage.description.utf8.prefix(Self.maximumReason))
    }

    var decision: Decision? {
        decisions.read().flatMap { $0 == .giveUpEntries ? nil : $0 } ?? (isEmpty ? .giveWay : nil)
    }

    func remove() throws(DiskError) {
        try decisions.remove()
        try file.remove()
    }

    /// Whether the file that is there now must still not be used. For a corrupt one that takes reading all of it.
    func holds(for log: RestoredLog) -> Bool {
        if let clusterID, clusterID != log.clusterID { return false }
        if let decision { return decision == .giveWay }
        guard let current = currentIndex, current >= log.snapshot.metadata.index else { return true }
        guard damage.kind == .corrupt else { return current == index }
        let checksums = SavedState(beside: paths.snapshots, on: disk).checksums
        let options = BackendOptions(checksums: checksums, readOnly: true)
        guard let database = try? Database(disk: disk, path: paths.database, options: options.database) else {
            return true
        }
        defer { database.close() }
        // Without its checksums, the same file cannot show that it reads as it was written.
        guard database.checksumOrigin == .stored || current != index else { return true }
        return (try? Applier.check(Backend(reading: database, on: disk))) == nil
    }

    /// Throws if the directory has a mark that holds, and removes one that does not.
    package static func refuseStart(
        _ configuration: MemberConfiguration, on disk: any Disk, logOptions: WriteAheadLog.Options
    ) throws(StartError) {
        let paths = MemberPaths(configuration)
        guard let mark = RepairMark(paths, on: disk) else { return }
        // The log's lock keeps a second process from removing the mark of a repair that is running.
        let restored = try RestoredLog.open(paths, disk: disk, options: logOptions, applied: 0)
        defer { try? restored.log.close() }
        // Whoever forces a new cluster from a whole file has decided for it.
        let isKept = ForceMark(configuration, on: disk).isNewlyGiven && mark.damage.kind != .corrupt
        guard isKept || !mark.holds(for: restored) else {
            throw StartError(mark.damage.description, isDatabaseCorrupt: true)
        }
        try explaining("cannot remove \(mark.file.path)") { try mark.remove() }
    }
}
