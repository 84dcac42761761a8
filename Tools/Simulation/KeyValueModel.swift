import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdMVCC
import EtcdRaftMessages
import EtcdWireFormat

/// What the cluster's data must be: a second, plain implementation of the requests that the simulated clients make.
///
/// It is given the committed entries in their order, each once, and keeps every version of every key.
struct KeyValueModel {
    /// A key's state from a revision on.
    struct Version {
        var revision: Int64
        /// Nil when the key was deleted.
        var value: String?
        var createRevision: Int64 = 0
        var count: Int64 = 0
        var lease: Int64 = 0
    }

    /// A change as watchers hear of it.
    struct Event: Equatable {
        var revision: Int64
        var key: String
        /// Nil when the key was deleted.
        var value: String?
    }

    /// What a request must be answered.
    enum Expected: Equatable {
        /// Success at this revision; the number is what the response's second field holds, where it matters.
        case success(revision: Int64, number: UInt64?)
        case failure

        var isSuccess: Bool { self != .failure }
    }

    private(set) var revision: Int64 = 1
    private(set) var compactedRevision: Int64 = -1
    private(set) var versions: [String: [Version]] = [:]
    private(set) var events: [Event] = []
    /// The keys that hang on each lease.
    private(set) var leases: [Int64: Set<String>] = [:]
    private(set) var permissions = PermissionModel()
    private(set) var alarms: Set<Alarm> = []
    private(set) var expected: [UInt64: Expected] = [:]
    /// Set when an entry makes no sense.
    private(set) var complaint: String?
    /// The leases that the last entry ended.
    private(set) var justRevoked: Int64?
    /// The request of the last entry, if it had one that the model knows.
    private(set) var lastRequest: UInt64?

    mutating func apply(_ entry: Entry) {
        justRevoked = nil
        lastRequest = nil
        guard entry.type == .normal, !entry.data.isEmpty else { return }
        entry.data.withUnsafeBytes { bytes in
            do {
                // What is no request of version 3 is one of version 2, which publishes a member.
                guard let request = try? RaftRequestView(bytes), let kind = request.kind else { return }
                try apply(kind, request)
            } catch {
                complaint = "entry \(entry.index) does not decode: \(error)"
            }
        }
    }

    private mutating func apply(_ kind: RaftRequestView.Kind, _ request: RaftRequestView) throws {
        let caller = Caller(user: request.header.username, revision: request.header.authRevision)
        let result: Expected
        switch kind {
        case let kind where kind.concernsPermissions:
            let succeeds = try permissions.apply(kind, Array(request.request), caller)
            result = succeeds ? .success(revision: revision, number: nil) : .failure
        case _ where try !allows(caller, kind, request.request): result = .failure
        case .put: result = put(try PutRequest(decoding: request.request))
        case .deleteRange: result = delete(try DeleteRangeRequest(decoding: request.request))
        case .txn: result = txn(try TxnRequest(decoding: request.request))
        case .compaction: result = compact(try CompactionRequest(decoding: request.request).revision)
        case .leaseGrant:
            let (id, _) = try Self.numbers(request.request, 2, 1)
            if leases[id] == nil && alarms.isEmpty {
                leases[id] = []
                result = .success(revision: revision, number: nil)
            } else {
                result = .failure
            }
        case .leaseRevoke: result = revoke(try Self.numbers(request.request, 1, 2).0)
        case .alarm: result = try alarm(try Etcdserverpb_AlarmRequest(serializedBytes: Array(request.request)))
        default: return
        }
        lastRequest = request.id
        if expected.updateValue(result, forKey: request.id) != nil {
            complaint = "request \(request.id) is in the log twice"
        }
    }

    /// Two integer fields of a message.
    private static func numbers(_ bytes: UnsafeRawBufferPointer, _ first: Int, _ second: Int) throws -> (Int64, Int64) {
        var found: (Int64, Int64) = (0, 0)
        var reader = WireReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case first: found.0 = try reader.int64(tag)
            case second: found.1 = try reader.int64(tag)
            default: try reader.skip(tag)
            }
        }
        return found
    }

    // MARK: Requests

    /// The only alarms here are for lack of space.
    private mutating func alarm(_ request: Etcdserverpb_AlarmRequest) throws -> Expected {
        let alarm = Alarm(memberID: request.memberID, kind: try Alarm.Kind(request))
        switch request.action {
        case .activate: alarms.insert(alarm)
        case .deactivate: alarms.remove(alarm)
        default: break
        }
        return .success(revision: revision, number: nil)
    }

    private mutating func put(_ request: PutRequest) -> Expected {
        guard alarms.isEmpty, canRun(.put(request)) else { return .failure }
        revision += 1
        set(request)
        return .success(revision: revision, number: nil)
    }

    /// Whether the lease, the key and the revision that an operation needs are there.
    private func canRun(_ operation: RequestOp) -> Bool {
        switch operation {
        case .put(let put):
            (put.lease == 0 || leases[put.lease] != nil)
                && (!put.ignoreValue && !put.ignoreLease || versions[Self.text(put.key)]?.last?.value != nil)
        case .range(let range): range.revision == 0 || (compactedRevision...revision).contains(range.revision)
        case .deleteRange, .txn, .none: true
        }
    }

    private mutating func set(_ put: PutRequest) {
        let key = Self.text(put.key)
        let before = put.ignoreValue || put.ignoreLease ? versions[key]?.last : nil
        set(
            key, put.ignoreValue ? before?.value : Self.text(put.value),
            lease: put.ignoreLease ? before?.lease ?? 0 : put.lease)
    }

    private mutating func set(_ key: String, _ value: String?, lease: Int64 = 0) {
        let before = versions[key]?.last
        if let before, before.lease != 0 { leases[before.lease]?.remove(key) }
        if lease != 0 { leases[lease]?.insert(key) }
        var version = Version(revision: revision, value: value)
        if value != nil {
            version.lease = lease
            version.createRevision = before?.value == nil ? revision : before?.createRevision ?? revision
            version.count = (before?.count ?? 0) + 1
        }
        versions[key, default: []].append(version)
        events.append(Event(revision: revision, key: key, value: value))
    }

    private mutating func delete(_ request: DeleteRangeRequest) -> Expected {
        let keys = present(Self.text(request.key), request.rangeEnd)
        if !keys.isEmpty {
            revision += 1
            for key in keys { set(key, nil) }
        }
        return .success(revision: revision, number: UInt64(keys.count))
    }

    private mutating func revoke(_ id: Int64) -> Expected {
        guard let keys = leases.removeValue(forKey: id) else { return .failure }
        justRevoked = id
        if !keys.isEmpty {
            revision += 1
            for key in keys.sorted() { set(key, nil) }
        }
        return .success(revision: revision, number: nil)
    }

    private mutating func compact(_ target: Int64) -> Expected {
        guard target > compactedRevision, target <= revision else { return .failure }
        compactedRevision = target
        return .success(revision: revision, number: nil)
    }

    private mutating func txn(_ request: TxnRequest) -> Expected {
        if !alarms.isEmpty && RequestCost.txn(request) > 0 { return .failure }
        let holds = request.compare.allSatisfy { self.holds($0) }
        let operations = chosen(holds ? request.success : request.failure)
        guard operations.allSatisfy(canRun) else { return .failure }
        let before = revision
        revision += 1
        var writes = false
        for operation in operations {
            switch operation {
            case .put(let put):
                set(put)
                writes = true
            case .deleteRange(let request):
                for key in present(Self.text(request.key), request.rangeEnd) {
                    set(key, nil)
                    writes = true
                }
            case .range, .none, .txn: break
            }
        }
        if !writes { revision = before }
        return .success(revision: revision, number: holds ? 1 : 0)
    }

    /// The operations that run, with the branches of nested transactions in their places.
    private func chosen(_ operations: [RequestOp]) -> [RequestOp] {
        operations.flatMap { operation -> [RequestOp] in
            guard case .txn(let nested) = operation else { return [operation] }
            return chosen(nested.compare.allSatisfy(holds) ? nested.success : nested.failure)
        }
    }

    private func holds(_ compare: Compare) -> Bool {
        guard compare.rangeEnd.isEmpty else { return holdsForAll(compare) }
        let version = versions[Self.text(compare.key)]?.last
        switch compare.operand {
        case .value(let value): return version?.value.map { $0 == Self.text(value) } ?? false
        case .modRevision(let revision): return (version?.value == nil ? 0 : version?.revision ?? 0) == revision
        case .version(let count): return (version?.count ?? 0) == count
        case .createRevision(let revision): return (version?.createRevision ?? 0) == revision
        case .lease, .none: return false
        }
    }

    /// Comparisons of many keys are of their last changes here.
    private func holdsForAll(_ compare: Compare) -> Bool {
        guard case .modRevision(let revision) = compare.operand else { return false }
        let keys = present(Self.text(compare.key), compare.rangeEnd)
        let changes = keys.isEmpty ? [0] : keys.map { versions[$0]?.last?.revision ?? 0 }
        return changes.allSatisfy { compare.result == .less ? $0 < revision : $0 > revision }
    }

    private func present(_ key: String, _ end: [UInt8]) -> [String] {
        if end.isEmpty { return versions[key]?.last?.value == nil ? [] : [key] }
        let end = Self.text(end)
        return versions.filter { $0.key >= key && $0.key < end && $0.value.last?.value != nil }.keys.sorted()
    }

    // MARK: What it knows

    /// A key's value at a revision.
    func value(of key: String, at revision: Int64) -> String? {
        version(of: key, at: revision)?.value
    }

    func version(of key: String, at revision: Int64) -> Version? {
        versions[key]?.last { $0.revision <= revision }
    }

    /// All keys and values at a revision.
    func contents(at revision: Int64) -> [String: String] {
        var found: [String: String] = [:]
        for key in versions.keys {
            if let value = value(of: key, at: revision) { found[key] = value }
        }
        return found
    }

    static func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }
}

extension Store {
    /// All keys and values, as the model has them.
    func contents() throws -> [String: String] {
        var found: [String: String] = [:]
        _ = try view().range(key: [0], end: [0]) { pair in
            guard let view = try? KeyValueView(pair.encoded) else { return }
            found[String(decoding: view.key, as: UTF8.self)] = String(decoding: view.value, as: UTF8.self)
        }
        return found
    }
}
