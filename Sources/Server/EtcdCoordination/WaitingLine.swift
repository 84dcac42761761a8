import EtcdAPI
import EtcdRPC
import FoundationEssentials

/// The sessions that wait for one lock or one election. Each has a key under a common prefix, and the session with the
/// oldest key has the lock or the leadership. etcd's client libraries use the same keys, so that they and the services
/// can wait in the same line.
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

    /// Returns when all keys that were created before `revision` are gone. Each session watches only the key before its
    /// own, so that a deletion wakes one session and not all.
    /// - Returns: the header of that moment; nil if `key` is no longer the one that was created at `revision`.
    func waitForTurn(of key: Data, created revision: Int64) async throws -> Etcdserverpb_ResponseHeader? {
        var request = Etcdserverpb_RangeRequest()
        request.key = keys.prefix
        request.rangeEnd = keys.end
        request.sortTarget = .create
        request.sortOrder = .descend
        request.limit = 1
        request.maxCreateRevision = revision - 1
        while true {
            let response = try await calls.txn(.with { $0.success = [.range(request), .get(key)] })
            try Task.checkCancellation()
            guard let before = response.kvs(of: 0).first else {
                return response.kvs(of: 1).first?.createRevision == revision ? response.header : nil
            }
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
