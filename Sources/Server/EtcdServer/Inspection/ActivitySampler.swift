import EtcdAPI
import EtcdBudget
import EtcdRPC
import EtcdUsage
import NIOCore
import Synchronization

/// Counts key-value operations by prefix and by caller, but only while somebody asks. Otherwise it costs a request one
/// relaxed load.
final class ActivitySampler: Sendable {
    /// Each sample costs every request two lookups under a lock.
    private static let maximumSamples = 8
    /// The longest sample, in milliseconds: an hour.
    private static let maximumSample = 3_600_000

    private struct Samples {
        var running: [Int: (grouping: Grouping, sample: ActivitySample)] = [:]
        var nextID = 0
    }

    private typealias Operation = (key: [UInt8], activity: Activity)

    private let authority: Authority
    private let policy: LoadPolicy
    private let isSampling = Atomic(false)
    private let samples = Mutex(Samples())

    init(authority: Authority, policy: LoadPolicy) {
        self.policy = policy
        self.authority = authority
    }

    /// Responds after the time that the request names. Call this on the call's event loop.
    func begin(_ call: UnaryCall, _ request: InspectionRequest) throws(EtcdError) {
        let id = try samples.withLock { samples throws(EtcdError) in
            guard samples.running.count < Self.maximumSamples || !policy.applies(.lastingCalls) else {
                throw .tooManyRequests
            }
            samples.nextID += 1
            samples.running[samples.nextID] = (request.grouping, ActivitySample())
            isSampling.store(true, ordering: .relaxed)
            return samples.nextID
        }
        let time = TimeAmount.milliseconds(Int64(min(request.milliseconds, Self.maximumSample)))
        let timer = call.eventLoop.scheduleTask(in: time) { [self] in
            if let sample = end(id) { call.respond(sample.encoded) }
        }
        call.onCancel { [self] _ in
            timer.cancel()
            _ = end(id)
        }
    }

    private func end(_ id: Int) -> ActivitySample? {
        samples.withLock { samples in
            defer { isSampling.store(!samples.running.isEmpty, ordering: .relaxed) }
            return samples.running.removeValue(forKey: id)?.sample
        }
    }

    /// The methods of `etcdserverpb.KV`, with their calls counted.
    func counting(_ methods: [String: Method]) -> [String: Method] {
        var counted = methods
        for method in [EtcdMethod.range, .put, .deleteRange, .txn] {
            guard case .unary(let body)? = methods[method.path] else { continue }
            counted[method.path] = .unary { [self] call, message in
                if isSampling.load(ordering: .relaxed) { count(method, call, message) }
                body(call, message)
            }
        }
        return counted
    }

    private func count(_ method: EtcdMethod, _ call: UnaryCall, _ message: [UInt8]) {
        guard let request = try? Self.decode(method, message) else { return }
        let operations = Self.operations(request)
        let caller = Array(name(of: call).utf8)
        samples.withLock { samples in
            for index in samples.running.indices {
                let grouping = samples.running.values[index].grouping
                for (key, activity) in operations {
                    key.withUnsafeBytes {
                        samples.running.values[index].sample.prefixes.add(key: $0, by: grouping, activity)
                    }
                    samples.running.values[index].sample.users.add(caller, activity)
                }
            }
        }
    }

    /// The user, or else the name in the client's certificate, or else its address without the port.
    private func name(of call: UnaryCall) -> String {
        if let user = (try? authority.caller(of: call, isLast: false))?.user ?? call.shownIdentity { return user }
        return String(call.peer[..<(call.peer.lastIndex(of: ":") ?? call.peer.endIndex)])
    }

    private static func decode(_ method: EtcdMethod, _ message: [UInt8]) throws -> RequestOp {
        try message.withUnsafeBytes { bytes in
            switch method {
            case .range: .range(try RangeRequest(decoding: bytes))
            case .put: .put(try PutRequest(decoding: bytes))
            case .deleteRange: .deleteRange(try DeleteRangeRequest(decoding: bytes))
            default: .txn(try TxnRequest(decoding: bytes))
            }
        }
    }

    /// A transaction's outcome is not known yet. It counts with its first branch that has operations.
    private static func operations(_ request: RequestOp) -> [Operation] {
        switch request {
        case .range(let range): [(range.key, Activity(reads: 1))]
        case .put(let put): [(put.key, Activity(writes: 1, writtenBytes: put.key.count + put.value.count))]
        case .deleteRange(let delete): [(delete.key, Activity(writes: 1, writtenBytes: delete.key.count))]
        case .txn(let txn): (txn.success.isEmpty ? txn.failure : txn.success).flatMap(operations)
        case .none: []
        }
    }
}
