import EtcdAPI
import EtcdMVCC
import EtcdMemberCore
import EtcdWireFormat

/// A request of the sweep that changes the store.
enum SweepWrite {
    case put([(key: String, value: String)], lease: Int64)
    case delete(from: String, to: String)
    case compact(Int64)
    case grant(Int64)
    case addRole(String)

    /// The keys that there can be.
    static let keys = (10..<40).map { "k\($0)" }

    /// Some puts or a deletion. Values are such that the file gets many leaves, and some with overflow pages.
    static func draw(for store: ExpectedStore, _ random: inout SimulationRandom) -> SweepWrite {
        let first = random.below(keys.count - 4)
        if random.one(in: 5) { return .delete(from: keys[first], to: keys[first + 1 + random.below(3)]) }
        let pairs = keys[first...first + random.below(4)].map { key -> (key: String, value: String) in
            let length = random.one(in: 20) ? 9_000 : random.pick([10, 200, 700])
            return (key, String(repeating: "\(store.revision % 10)\(random.below(10))", count: length / 2))
        }
        return .put(pairs, lease: random.one(in: 4) ? store.leases.max() ?? 0 : 0)
    }

    var request: (kind: RaftRequestView.Kind, bytes: [UInt8]) {
        switch self {
        case .put(let pairs, let lease):
            let puts = pairs.map { PutRequest(key: Array($0.key.utf8), value: Array($0.value.utf8), lease: lease) }
            return (.txn, Requests.txn(TxnRequest(success: puts.map { .put($0) })))
        case .delete(let from, let to): return (.deleteRange, Requests.delete(from, end: to))
        case .compact(let revision): return (.compaction, Requests.compaction(revision, physical: false))
        case .grant(let id): return (.leaseGrant, Requests.grant(id, ttl: 1_000_000))
        case .addRole(let name):
            var writer = WireWriter()
            writer.alwaysBytes(1, Array(name.utf8))
            return (.authRoleAdd, writer.bytes)
        }
    }
}

/// What a store holds after the sweep's writes, reckoned without any of the store's code.
struct ExpectedStore {
    private(set) var revision: Int64 = 1
    private(set) var compacted: Int64 = -1
    private(set) var leases: Set<Int64> = []
    private var roles: Set<[UInt8]> = []
    private var pairs: [String: KeyValue] = [:]
    /// Those above the compacted revision.
    private var changes: [KeyValue] = []
    /// The log entry that has led to it.
    var index: UInt64 = 0

    func after(_ write: SweepWrite) -> ExpectedStore {
        var next = self
        switch write {
        case .put(let added, let lease):
            next.revision += 1
            for (key, value) in added {
                let pair = KeyValue(
                    key: Array(key.utf8), createRevision: pairs[key]?.createRevision ?? next.revision,
                    modRevision: next.revision, version: (pairs[key]?.version ?? 0) + 1, value: Array(value.utf8),
                    lease: lease)
                next.pairs[key] = pair
                next.changes.append(pair)
            }
        case .delete(let from, let to):
            for key in pairs.keys.sorted() where key >= from && key < to {
                next.revision = revision + 1
                next.pairs[key] = nil
                next.changes.append(KeyValue(key: Array(key.utf8), modRevision: next.revision))
            }
        case .compact(let revision):
            next.compacted = revision
            next.changes.removeAll { $0.modRevision <= revision }
        case .grant(let id): next.leases.insert(id)
        case .addRole(let name): next.roles.insert(Array(name.utf8))
        }
        return next
    }

    func value(of key: String) -> String? { pairs[key].map { KeyValueModel.text($0.value) } }

    /// Whether the member has come as far as this, by what it knows without reading keys.
    func isReached(by core: MemberCore) -> Bool {
        let applier = core.applier
        return applier.store.currentRevision == revision && applier.store.compactedRevision == compacted
            && Set(applier.lessor.leases()) == leases && Set(applier.auth.state.roleNames) == roles
    }

    /// Reads each key, all keys and the history. Returns the first wrong answer, and the first error.
    func compare(with view: StoreView) -> (wrong: String?, error: StoreError?) {
        var result: (wrong: String?, error: StoreError?) = (nil, nil)
        func read(_ what: String, _ expected: [KeyValue], _ body: ((UnsafeRawBufferPointer) -> Void) throws -> Void) {
            var found: [KeyValue?] = []
            do {
                try body { found.append(try? KeyValue(decoding: $0)) }
                if found != expected { result.wrong = result.wrong ?? "a wrong answer for \(what)" }
            } catch {
                result.error = result.error ?? error as? StoreError
            }
        }
        for key in SweepWrite.keys {
            read(key, pairs[key].map { [$0] } ?? []) { take in
                _ = try view.range(key: Array(key.utf8), end: nil) { take($0.encoded) }
            }
        }
        read("all keys", pairs.sorted { $0.key < $1.key }.map(\.value)) { take in
            _ = try view.range(key: [0], end: [0]) { take($0.encoded) }
        }
        read("the history", changes) { take in
            _ = try view.changes(from: max(1, compacted + 1), through: revision, byteLimit: .max) { take($0.encoded) }
        }
        return result
    }
}
