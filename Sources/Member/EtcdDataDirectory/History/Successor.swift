import EtcdBackend
import EtcdBolt
import EtcdChecksum
import EtcdDisk
import EtcdMessages

/// A database that is to take the place of a member's own. A lineage says what a store should hold; this looks at what it does hold,
/// since people copy files and members can apply wrongly.
///
/// What the successor has compacted cannot be compared, and neither can what is unreadable in the member's own file.
package struct Successor: ~Copyable {
    private let backend: Backend
    private let compactedRevision: Int64

    package init(at path: String, on disk: any Disk) throws(BackendError) {
        let backend = try Backend(disk: disk, path: path, options: BackendOptions(checksums: nil, readOnly: true))
        var compacted: Int64 = 0
        for key in [MetaKey.scheduledCompactRevision, MetaKey.finishedCompactRevision] {
            compacted = max(compacted, try backend.get(.meta, key)?.withUnsafeBytes { RevisionKey($0) }?.main ?? 0)
        }
        self.backend = backend
        compactedRevision = compacted
    }

    deinit { backend.close() }

    /// The first revision from `revision` on at which `own` has a put that this lacks or stores otherwise.
    package func firstDifference(from own: BackendView, since revision: Int64) -> Int64? {
        firstPut(in: own, since: revision) { put, counterpart in
            counterpart.map { CRC32C.update(0, $0) } != CRC32C.update(0, put)
        }
    }

    /// The first revision at which `own` has a put that is foreign to this history. Damage changes the value of a put, and a skipped
    /// entry its revision; neither makes it foreign.
    package func firstForeignPut(in own: BackendView) -> Int64? {
        var fingerprints: Set<UInt64>?
        return firstPut(in: own, since: 0) { put, counterpart in
            guard !Self.haveOneKey(put, counterpart), let put = try? KeyValueView(put) else { return false }
            if fingerprints == nil { fingerprints = allFingerprints() }
            return fingerprints?.contains(put.fingerprint) != true
        }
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
