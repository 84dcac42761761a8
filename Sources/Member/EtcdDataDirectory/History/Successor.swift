import EtcdBackend
import EtcdBolt
import EtcdChecksum
import EtcdDisk
import EtcdMessages

/// A database that is to take the place of a member's own. A lineage says what a store should hold; this looks at what it does hold,
/// since people copy files and members can apply wrongly.
///
/// Puts that the successor has compacted cannot be compared, and neither can what is unreadable in the member's own file.
package struct Successor: ~Copyable {
    private let backend: Backend
    private let compactedRevision: Int64

    package init(at path: String, on disk: any Disk) throws(BackendError) {
        let backend = try Backend(disk: disk, path: path, options: BackendOptions(checksums: nil, readOnly: true))
        let compacted = try Self.compactedRevision(of: backend)
        self.backend = backend
        compactedRevision = compacted
    }

    deinit { backend.close() }

    /// The first revision from `revision` on at which `own` has a put that this lacks or stores otherwise, or else a delete that
    /// this would undo.
    package func firstDifference(from own: BackendView, since revision: Int64) -> Int64? {
        let put = firstPut(in: own, since: revision) { put, counterpart in
            counterpart.map { CRC32C.update(0, $0) } != CRC32C.update(0, put)
        }
        // To check a compacted delete takes reading everything, which a comparison of the latest changes must not cost.
        return put ?? firstUndoneDelete(in: own, since: revision == 0 ? 0 : max(revision, compactedRevision + 1))
    }

    /// The first revision at which `own` has a put that is foreign to this history, or else a delete that this would undo. Damage
    /// changes the value of a put, and a skipped entry its revision; neither makes it foreign.
    package func firstForeignWrite(in own: BackendView) -> Int64? {
        var fingerprints: Set<UInt64>?
        let put = firstPut(in: own, since: 0) { put, counterpart in
            guard !Self.haveOneKey(put, counterpart), let put = try? KeyValueView(put) else { return false }
            if fingerprints == nil { fingerprints = allFingerprints() }
            return fingerprints?.contains(put.fingerprint) != true
        }
        return put ?? firstUndoneDelete(in: own, since: 0)
    }

    /// Whether this has a key that `own` lacks, from a revision that `own` has compacted. Then nothing shows whether `own` has lost
    /// the put, or this a delete.
    package func mayUndoCompactedDelete(of own: Backend) -> Bool {
        guard let compacted = try? Self.compactedRevision(of: own), compacted > 0 else { return false }
        var keys = existingKeys { _, revision in revision <= compacted }
        let isRead: Void? = try? own.view().forEach(fromMain: 0) { _, stored in
            if let change = try? KeyValueView(stored) { keys.remove([UInt8](change.key)) }
            return !keys.isEmpty
        }
        return isRead != nil && !keys.isEmpty
    }

    /// Whether this has, for every key that exists in `own`, its value or a change that is no older. A compaction may have dropped
    /// that, but nothing shows it.
    package func knowsAllKeys(of own: BackendView) -> Bool {
        var keys: [[UInt8]: (revision: Int64, fingerprint: UInt64)] = [:]
        try? own.forEach(fromMain: 0) { revision, stored in
            guard let change = try? KeyValueView(stored), !change.key.isEmpty else { return true }
            keys[[UInt8](change.key)] = revision.isTombstone ? nil : (revision.main, change.fingerprint)
            return true
        }
        try? backend.view().forEach(fromMain: 0) { revision, stored in
            guard let change = try? KeyValueView(stored), let place = keys.index(forKey: [UInt8](change.key)) else {
                return true
            }
            let last = keys[place].value
            if revision.main >= last.revision || change.fingerprint == last.fingerprint { keys.remove(at: place) }
            return !keys.isEmpty
        }
        return keys.isEmpty
    }

    private static func compactedRevision(of backend: Backend) throws(BackendError) -> Int64 {
        var compacted: Int64 = 0
        for key in [MetaKey.scheduledCompactRevision, MetaKey.finishedCompactRevision] {
            compacted = max(compacted, try backend.get(.meta, key)?.withUnsafeBytes { RevisionKey($0) }?.main ?? 0)
        }
        return compacted
    }

    /// The first revision from `start` on at which `own` deletes a key that exists in this, with a value from before.
    private func firstUndoneDelete(in own: BackendView, since start: Int64) -> Int64? {
        var deletes: [[UInt8]: Int64] = [:]
        try? own.forEach(fromMain: start) { revision, stored in
            if revision.isTombstone, let change = try? KeyValueView(stored) {
                deletes[[UInt8](change.key)] = revision.main
            }
            return true
        }
        guard let first = deletes.values.min() else { return nil }
        // In one history this has the same tombstones, and its older revisions need not be read.
        try? backend.view().forEach(fromMain: first) { revision, stored in
            guard let change = try? KeyValueView(stored) else { return true }
            let key = [UInt8](change.key)
            if let deleted = deletes[key], revision.main >= deleted { deletes[key] = nil }
            return !deletes.isEmpty
        }
        guard !deletes.isEmpty else { return nil }
        return existingKeys { key, _ in deletes[key] != nil }.compactMap { deletes[$0] }.min()
    }

    /// The keys that exist in this, and that `isWanted` accepts with the revision of their last put.
    private func existingKeys(where isWanted: ([UInt8], Int64) -> Bool) -> Set<[UInt8]> {
        var keys: Set<[UInt8]> = []
        try? backend.view().forEach(fromMain: 0) { revision, stored in
            guard let change = try? KeyValueView(stored) else { return true }
            let key = [UInt8](change.key)
            if !revision.isTombstone, isWanted(key, revision.main) { keys.insert(key) } else { keys.remove(key) }
            return true
        }
        return keys
    }

    private static func haveOneKey(_ put: UnsafeRawBufferPointer, _ counterpart: UnsafeRawBufferPointer?) -> Bool {
        guard let put = try? KeyValueView(put), let other = try? counterpart.map(KeyValueView.init) else {
            return false
        }
        return other.key.elementsEqual(put.key)
    }

    private func allFingerprints() -> Set<UInt64> {
        var all: Set<UInt64> = []
        try? backend.view().forEach(fromMain: 0) { _, stored in
            if let put = try? KeyValueView(stored) { all.insert(put.fingerprint) }
            return true
        }
        return all
    }

    /// `isFound` gets each put, and what this has at its revision.
    private func firstPut(
        in own: BackendView, since revision: Int64,
        where isFound: (UnsafeRawBufferPointer, UnsafeRawBufferPointer?) -> Bool
    ) -> Int64? {
        let view = backend.view()
        var place = RevisionPlace()
        var found: Int64?
        try? own.forEach(fromMain: revision) { key, put in
            guard !key.isTombstone else { return true }
            let isThere = try? view.withValue(main: key.main, sub: key.sub, near: &place) {
                if isFound(put, $0) { found = key.main }
            }
            if isThere != true, key.main > compactedRevision, isFound(put, nil) { found = key.main }
            return found == nil
        }
        return found
    }
}

extension KeyValueView {
    fileprivate var fingerprint: UInt64 { UInt64(CRC32C.update(0, key)) << 32 | UInt64(CRC32C.update(0, value)) }
}
