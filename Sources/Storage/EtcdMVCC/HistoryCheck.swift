import EtcdBackend
import EtcdWireFormat

/// Follows the stored changes in order, and rejects histories that etcd never writes.
///
/// The file has no checksums. But a key-value repeats its revision, and above the compacted one no revision is left out, so changes
/// that damage has hidden or moved are noticed.
struct HistoryCheck {
    /// The largest revision that a file may hold. It leaves room for more transactions than will ever run.
    static let largestRevision = Int64.max - (1 << 40)

    private static let advice =
        " (if a tool has written or edited this store, restore it with `--bump-revision 1 --mark-compacted`)"

    private let compacted: Int64
    /// The change before; at first, what would come before the first one.
    private var previous: Revision

    /// For the changes from `start` on, of a store that is compacted at `compacted`.
    init(from start: Revision = Revision(main: 0, sub: 0), compacted: Int64) {
        // An empty store is at revision 1.
        self.compacted = max(compacted, 1)
        previous =
            start.sub > 0
            ? Revision(main: start.main, sub: start.sub - 1) : Revision(main: max(start.main, 0) - 1, sub: .max)
    }

    /// The fields of the next change.
    mutating func take(_ key: RevisionKey, _ value: UnsafeRawBufferPointer) throws(StoreError) -> KeyValueFields {
        let revision = Revision(main: key.main, sub: key.sub)
        guard revision > previous else { throw .corrupt(revision: revision, what: "it occurs twice or out of order") }
        guard key.main <= Self.largestRevision, key.sub <= Int64(UInt32.max) else {
            throw .corrupt(revision: revision, what: "it is too large")
        }
        let fields: KeyValueFields
        do throws(WireError) {
            fields = try StoredKeyValue.fields(value)
        } catch {
            throw .corrupt(revision: revision, what: "the key-value cannot be decoded: \(error)")
        }
        defer { previous = revision }
        // A restore raises the revision by an empty change.
        if value.isEmpty { return fields }
        guard key.isTombstone || fields.modRevision == key.main else {
            throw .corrupt(revision: revision, what: "its key-value is that of revision \(fields.modRevision)")
        }
        let follows =
            key.sub == 0
            ? key.main == max(previous.main, compacted) + 1 : previous == Revision(main: key.main, sub: key.sub - 1)
        guard follows || key.main <= compacted || Self.isMigrated(key, fields) else {
            throw .corrupt(revision: revision, what: "the change before it is missing\(Self.advice)")
        }
        return fields
    }

    /// The error unless the changes so far reach the revision.
    func gap(upTo main: Int64) -> StoreError? {
        guard max(previous.main, compacted) < main else { return nil }
        return .corrupt(revision: Revision(main: main, sub: 0), what: "it is missing")
    }

    /// Whether `etcdctl migrate` may have written the change. That tool stores each v2 key at its index, which leaves
    /// gaps.
    private static func isMigrated(_ key: RevisionKey, _ fields: KeyValueFields) -> Bool {
        key.sub == 0 && !key.isTombstone && fields.version == 1 && fields.lease == 0
            && fields.key.first == UInt8(ascii: "/")
    }
}

extension Store {
    /// Reads all changes in `backend` as startup does, without the memory for an index, and throws the error that
    /// startup would.
    package static func checkHistory(in backend: Backend) throws(StoreError) {
        try Restoration.read(backend) { _, _, _ in }
    }
}

extension StoreError {
    /// Whether the file's content is corrupt.
    package var isDamage: Bool {
        switch self {
        case .corrupt: true
        case .backend(let error): error.isDamage
        case .compacted, .futureRevision: false
        }
    }
}
