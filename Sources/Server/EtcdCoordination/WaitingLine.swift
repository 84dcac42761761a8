import EtcdAPI
import EtcdRPC
import FoundationEssentials

/// The sessions that wait for one lock or one election. Each has a key under a common prefix, and the session with the
/// oldest key has the lock or the leadership. etcd's client libraries use the same keys, so that they and the services
/// can wait in the same line.
///
/// The calls of one session share its key, so one that has timed out may remove the key of its retry.
///
/// This is what `LockService` and `ElectionService` are built on. The module uses only etcd's ordinary calls
/// (`CoordinationCalls`) and keeps no state of its own between them.
struct WaitingLine: Sendable {
    let keys: LineKeys
    let calls: CoordinationCalls

    /// The line of the lock or the election `name`.
    init(of name: Data, calls: CoordinationCalls) {
        keys = LineKeys(of: name)
        self.calls = calls
    }

    /// A request for the first key in line.
    var first: Etcdserverpb_RangeRequest {
        var request = Etcdserverpb_RangeRequest()
        request.key = keys.prefix
        request.rangeEnd = keys.end
        request.sortTarget = .create
        request.sortOrder = .ascend
        request.limit = 1
        return request
    }

    /// Where a session stands in line.
    struct Place {
        var key: Data
        var created: Int64
        /// The key's value, if the session was in line already.
        var found: Data?
        var isFirst: Bool
        var header: Etcdserverpb_ResponseHeader
    }

    /// Gets in line, and returns what `wait` makes of that place. It returns nil if the key was lost. A retry then enters again.
    func take<Response>(lease: Int64, value: Data, wait: (Place) async throws -> Response?) async throws -> Response? {
        var place = try await enter(lease: lease, value: value)
        while true {
            if let response = try await wait(place) { return response }
            guard place.found != nil else { return nil }
            do {
                place = try await enter(lease: lease, value: value)
            } catch let status as Status where status.message == EtcdError.leaseNotFound.message {
                return nil
            }
        }
    }

    private func enter(lease: Int64, value: Data) async throws -> Place {
        let key = keys.key(of: lease)
        var entry = Etcdserverpb_TxnRequest()
        entry.compare = [.isCreated(key, at: 0)]
        entry.success = [.put(key, value, lease: lease), .range(first)]
        entry.failure = [.get(key), .range(first)]
        let entered = try await calls.txn(entry)
        let found = entered.kvs(of: 0).first
        let created = found?.createRevision ?? entered.header.revision
        let isFirst = entered.kvs(of: 1).first?.createRevision == created
        return Place(key: key, created: created, found: found?.value, isFirst: isFirst, header: entered.header)
    }

    /// Waits until `place` is the first. Returns the header of that moment, or nil if its key was lost.
    func win(_ place: Place) async throws -> Etcdserverpb_ResponseHeader? {
        guard !place.isFirst else { return place.header }
        try await waitForTurn(before: place.created)
        let own = try await calls.range(.with { $0.key = place.key })
        try Task.checkCancellation()
        return own.kvs.first?.createRevision == place.created ? own.header : nil
    }

    /// A session that no longer waits must not block later ones. Under auth etcd removes nothing, so that a retry which has won is
    /// safe there. It is here too, since the key then stays if it is the first.
    func leave(_ place: Place) async {
        var isFirst = Etcdserverpb_Compare.isCreated(keys.prefix, at: place.created - 1)
        (isFirst.rangeEnd, isFirst.result) = (keys.end, .greater)
        let unlessFirst = Etcdserverpb_RequestOp.with {
            $0.requestTxn = .with { ($0.compare, $0.failure) = ([isFirst], [.delete(place.key)]) }
        }
        _ = try? await calls.clean(
            calls.isUnderAuth ? unlessFirst : .delete(place.key), if: .isCreated(place.key, at: place.created))
    }

    /// Returns when all keys that were created before `revision` are gone. Each session watches only the key before its
    /// own, so that a deletion wakes one session and not all.
    private func waitForTurn(before revision: Int64) async throws {
        var request = Etcdserverpb_RangeRequest()
        request.key = keys.prefix
        request.rangeEnd = keys.end
        request.sortTarget = .create
        request.sortOrder = .descend
        request.limit = 1
        request.maxCreateRevision = revision - 1
        while true {
            try Task.checkCancellation()
            let response = try await calls.range(request)
            guard let before = response.kvs.first else { return }
            try await waitForDeletion(of: before.key, from: response.header.revision)
        }
    }

    private func waitForDeletion(of key: Data, from revision: Int64) async throws {
        let feed = try calls.watch(key, from: revision)
        defer { feed.close() }
        do {
            while true {
                if try await feed.next().events.contains(where: { $0.type == .delete }) { return }
            }
        } catch CoordinationCalls.Feed.End.compacted {
            // The caller then looks at the line again.
            return
        }
    }
}

/// The keys of a line.
struct LineKeys: Sendable {
    /// What all of them begin with.
    let prefix: Data

    /// The keys of the lock or the election `name`.
    init(of name: Data) { prefix = name + Data("/".utf8) }

    /// The key of the session with `lease`: its id in hexadecimal digits, with a minus sign when it is negative.
    func key(of lease: Int64) -> Data { prefix + Data(String(lease, radix: 16).utf8) }

    /// The end of the range of all keys with the prefix. The prefix ends with a slash, which has a successor.
    var end: Data { prefix.dropLast() + Data([UInt8(ascii: "/") + 1]) }
}

/// Comparisons that the services make.
extension Etcdserverpb_Compare {
    /// Whether `key` was created at `revision`; 0 is for a key that does not exist.
    static func isCreated(_ key: Data, at revision: Int64) -> Etcdserverpb_Compare {
        var compare = Etcdserverpb_Compare()
        compare.result = .equal
        compare.target = .create
        compare.key = key
        compare.createRevision = revision
        return compare
    }
}

/// Operations that the services put into transactions.
extension Etcdserverpb_RequestOp {
    static func put(_ key: Data, _ value: Data, lease: Int64) -> Etcdserverpb_RequestOp {
        var operation = Etcdserverpb_RequestOp()
        operation.requestPut.key = key
        operation.requestPut.value = value
        operation.requestPut.lease = lease
        return operation
    }

    static func get(_ key: Data) -> Etcdserverpb_RequestOp {
        var operation = Etcdserverpb_RequestOp()
        operation.requestRange.key = key
        return operation
    }

    static func range(_ request: Etcdserverpb_RangeRequest) -> Etcdserverpb_RequestOp {
        var operation = Etcdserverpb_RequestOp()
        operation.requestRange = request
        return operation
    }

    static func delete(_ key: Data) -> Etcdserverpb_RequestOp {
        var operation = Etcdserverpb_RequestOp()
        operation.requestDeleteRange.key = key
        return operation
    }
}
