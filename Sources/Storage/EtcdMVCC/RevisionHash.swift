import EtcdBackend
import EtcdChecksum

/// The hash of the store's history up to a revision, by which members compare what they hold: etcd's `HashKV`.
///
/// It is the CRC-32C over the name of the `key` bucket and then the keys and values of all changes up to the revision,
/// except those that a compaction has dropped or is about to drop. A change at or below the compacted revision counts
/// only if it is the newest one of its key up to the hashed revision, and not a deletion. This is etcd's rule from 3.4
/// on. When no key exists at the hashed revision, etcd counts all that the last compaction has kept. So does this, whether
/// or not that compaction has reached the file: a hash depends on the history alone.
public struct RevisionHash: Sendable, Equatable {
    /// The CRC-32C.
    public var hash: UInt32
    /// The revision up to which changes count.
    public var revision: Int64
    /// The compacted revision, -1 when the store was never compacted.
    public var compactRevision: Int64
    /// The store's current revision.
    public var currentRevision: Int64

    /// The same history by the other of etcd's two rules, where they differ: when the last key is deleted at the hashed revision.
    /// For the hash of a compaction, etcd from 3.5.16 on takes that tombstone for a key that exists.
    package var byOtherRule: UInt32?

    /// This hash, as a compaction at its revision leaves it.
    package var ofCompaction: RevisionHash {
        guard let byOtherRule else { return self }
        var other = self
        (other.hash, other.byOtherRule) = (byOtherRule, hash)
        return other
    }

    /// Whether a member that answers `other` has the same history. It may have compacted at this revision or not.
    package func matches(_ other: UInt32) -> Bool { other == hash || other == byOtherRule }

    /// A hash that was computed elsewhere.
    public init(hash: UInt32, revision: Int64, compactRevision: Int64, currentRevision: Int64) {
        self.hash = hash
        self.revision = revision
        self.compactRevision = compactRevision
        self.currentRevision = currentRevision
    }

    /// The hash before any change, and the revision whose keys count of what lies at or below the compacted one.
    static func begin(
        _ requested: Int64, index: IndexReader, currentRevision: Int64, compactedRevision: Int64
    ) throws(StoreError) -> (hash: RevisionHash, keptAt: Int64) {
        if requested > 0 && requested < compactedRevision { throw .compacted(compactedRevision) }
        if requested > currentRevision { throw .futureRevision(currentRevision) }
        // 0 means the current revision. A negative revision has no changes up to it, but it has a hash too, as in etcd.
        let revision = requested == 0 ? currentRevision : requested
        var hash = RevisionHash(
            hash: CRC32C.update(0, BackendBucket.key.name), revision: revision, compactRevision: compactedRevision,
            currentRevision: currentRevision)
        func has(_ isWanted: (KeyRecord) -> Bool) -> Bool {
            var isFound = false
            index.forEach(from: nil, to: nil) { _, record in
                isFound = isWanted(record.pointee)
                return !isFound
            }
            return isFound
        }
        guard compactedRevision >= 0, !has({ $0.kept(at: revision) != nil }),
            has({ $0.kept(at: compactedRevision) != nil })
        else { return (hash, revision) }
        if has({ $0.state(at: revision)?.main == revision }) { hash.byOtherRule = hash.hash }
        return (hash, compactedRevision)
    }

    /// Adds a change of the revision `main`, over which `update` continues a CRC.
    mutating func add(at main: Int64, _ update: (UInt32) -> UInt32) {
        hash = update(hash)
        if main > compactRevision { byOtherRule = byOtherRule.map(update) }
    }

    /// The hash of what the file holds; ``HashView`` has it without reading that. It asks for the `backend` after each `chunk` of bytes.
    static func compute(
        _ requested: Int64, index: IndexReader, currentRevision: Int64, compactedRevision: Int64, chunk: Int = .max,
        backend: () -> BackendView
    ) throws(StoreError) -> RevisionHash {
        var (hash, keptAt) = try begin(
            requested, index: index, currentRevision: currentRevision, compactedRevision: compactedRevision)
        // Only the changes kept at or below the compacted revision are looked up, in the order in which the file is
        // read.
        var kept: [Revision] = []
        if compactedRevision >= 0 {
            index.forEach { _, record in
                if let state = record.pointee.kept(at: keptAt), state.main <= compactedRevision {
                    kept.append(state.revision)
                }
            }
        }
        kept.sort()
        var position = 0
        var next: RevisionKey? = RevisionKey(main: 0, sub: 0)
        do throws(BackendError) {
            while let start = next.take() {
                var bytes = 0
                try backend().forEach(fromMain: start.main, sub: start.sub) { key, value in
                    if key.main > hash.revision { return false }
                    if bytes >= chunk, start < key {
                        next = key
                        return false
                    }
                    bytes += value.count
                    // This leaves out a tombstone at the compacted revision, too, which members up to 3.4.33 and 3.5.15 drop
                    // and later ones keep.
                    if key.main <= compactedRevision {
                        let change = Revision(main: key.main, sub: key.sub)
                        while position < kept.count && kept[position] < change { position += 1 }
                        guard position < kept.count, kept[position] == change else { return true }
                    }
                    hash.add(at: key.main) { crc in CRC32C.update(key.withBytes { CRC32C.update(crc, $0) }, value) }
                    return true
                }
            }
        } catch {
            throw .backend(error)
        }
        return hash
    }
}
