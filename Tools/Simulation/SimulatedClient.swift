import EtcdAPI
import EtcdApplier
import EtcdWireFormat

/// A client of the cluster: it talks to one member until that fails it, and then to another.
///
/// What a client does on top of this is in its subclass.
class SimulatedClient {
    /// What became of a call.
    enum Outcome {
        case success([UInt8])
        case failure(EtcdError)
        /// The connection broke or the time ran out; the request may have been carried out.
        case unknown
    }

    /// The usual time between client and member, in microseconds.
    private static let latency: Int64 = 300
    private static let timeout: ClosedRange<Int64> = 500_000...9_000_000

    unowned let world: World
    let number: Int
    var random: SimulationRandom
    private(set) var machine: SimulatedMachine
    private(set) var isStopped = false

    init(number: Int, world: World) {
        self.number = number
        self.world = world
        random = world.simulator.makeRandom()
        machine = random.pick(world.members)
    }

    /// Begins the client's work; it goes on until ``stop()``.
    func begin() {}

    /// Nothing new is asked from now on.
    func stop() { isStopped = true }

    /// Whether all has happened that this client expects of a healthy cluster in the end.
    var isAtRest: Bool { true }

    /// Talks to another member from now on.
    func move() {
        machine = random.pick(world.members)
    }

    /// Talks to this member from now on.
    func stay(with machine: SimulatedMachine) { self.machine = machine }

    /// Runs `body` after a pause of about this many microseconds, unless the client was stopped.
    func afterPause(around usual: Int64, _ body: @escaping () -> Void) {
        world.simulator.after(random.delay(around: usual)) { [self] in
            if !isStopped { body() }
        }
    }

    /// So many dots. `String(repeating:count:)` appends them one by one.
    static func filler(_ count: Int) -> String {
        String(decoding: [UInt8](repeating: UInt8(ascii: "."), count: count), as: UTF8.self)
    }

    /// Asks the member; `completion` is called once.
    func call(
        _ request: @escaping (MemberProcess, _ reply: @escaping (MemberProcess.Reply) -> Void) -> Void,
        completion: @escaping (Outcome) -> Void
    ) {
        let call = Call(self, completion)
        let target = machine
        world.simulator.after(random.delay(around: Self.latency)) { [self] in
            guard let process = target.process else {
                return call.end(.failure(.refusedConnection), after: Self.latency)
            }
            let id = process.openCall { call.end(.unknown, after: Self.latency) }
            process.later(0) { [self] in
                request(process) { reply in
                    process.closeCall(id)
                    let delay = self.random.delay(around: Self.latency)
                    switch reply {
                    case .success(let bytes): call.end(.success(bytes), after: delay)
                    case .failure(let error): call.end(.failure(error), after: delay)
                    }
                }
            }
        }
        call.end(.unknown, after: random.within(Self.timeout))
    }

    /// A call that ends once.
    private final class Call {
        private let client: SimulatedClient
        private var completion: ((Outcome) -> Void)?

        init(_ client: SimulatedClient, _ completion: @escaping (Outcome) -> Void) {
            self.client = client
            self.completion = completion
        }

        func end(_ outcome: Outcome, after delay: Int64) {
            client.world.simulator.after(delay) { [self] in
                guard let completion else { return }
                self.completion = nil
                switch outcome {
                case .success: client.world.recorder.note(.completed, -client.number)
                case .failure(let error):
                    client.world.recorder.note(.failed, -client.number, 0, 0, 0, "\(error)")
                case .unknown: client.world.recorder.note(.timedOut, -client.number)
                }
                completion(outcome)
            }
        }
    }
}

extension SimulatedClient {
    /// Demands that the answer is what the model says at its revision, and no older than `floor`, which was known before it
    /// was asked for. Returns the keys and values.
    @discardableResult
    func check(
        _ request: RangeRequest, _ response: Etcdserverpb_RangeResponse, floor: Int64
    ) -> [String: String] {
        let revision = response.header.revision
        let kind = request.serializable ? "serializable" : "linearizable"
        world.recorder.note(.readAnswered, -number, UInt64(bitPattern: revision))
        if !request.serializable {
            world.recorder.check(
                revision >= floor, "c\(number) read at revision \(revision), but \(floor) was known before it began")
            world.note(revision: revision)
        }
        let model = world.observer.model
        world.recorder.check(revision <= model.revision, "c\(number) read at revision \(revision), which is not there")
        let first = KeyValueModel.text(request.key)
        var expected: [String: String] = [:]
        if request.rangeEnd.isEmpty {
            expected[first] = model.value(of: first, at: revision)
        } else {
            let end = KeyValueModel.text(request.rangeEnd)
            expected = model.contents(at: revision).filter { $0.key >= first && $0.key < end }
        }
        var found: [String: String] = [:]
        for pair in response.kvs {
            found[String(decoding: pair.key, as: UTF8.self)] = String(decoding: pair.value, as: UTF8.self)
        }
        world.recorder.check(
            found == expected,
            "c\(number): \(kind) read of \(first) at revision \(revision) gave \(found), not \(expected)")
        return found
    }
}

extension EtcdError {
    /// Nobody listens: what was asked is not done, now or later.
    static let refusedConnection = EtcdError(.unavailable, "connection refused")
}

/// Encoded requests.
enum Requests {
    /// Checks a request as the services do, and returns what it counts against the quota.
    static func admit(_ kind: RaftRequestView.Kind, _ request: [UInt8]) throws(EtcdError) -> Int {
        switch kind {
        case .put:
            guard let put = request.withUnsafeBytes({ try? PutRequest(decoding: $0) }) else { return 0 }
            try RequestCheck.check(put)
            return RequestCost.put(key: put.key.count, value: put.value.count)
        case .deleteRange:
            guard let deletion = request.withUnsafeBytes({ try? DeleteRangeRequest(decoding: $0) }) else { return 0 }
            try RequestCheck.check(deletion)
            return 0
        case .txn:
            guard let txn = request.withUnsafeBytes({ try? TxnRequest(decoding: $0) }) else { return 0 }
            try check(txn)
            return RequestCost.txn(txn)
        case .leaseGrant: return RequestCost.leaseGrant
        default: return 0
        }
    }

    /// With the default of `--max-txn-ops`.
    static func check(_ request: TxnRequest) throws(EtcdError) { try RequestCheck.check(request, limit: 128) }

    static func put(_ key: String, _ value: String, lease: Int64 = 0) -> [UInt8] {
        put(PutRequest(key: Array(key.utf8), value: Array(value.utf8), lease: lease))
    }

    static func put(_ request: PutRequest) -> [UInt8] {
        var writer = WireWriter()
        request.encode(into: &writer)
        return writer.bytes
    }

    static func delete(_ key: String, end: String = "") -> [UInt8] {
        var writer = WireWriter()
        DeleteRangeRequest(key: Array(key.utf8), rangeEnd: Array(end.utf8)).encode(into: &writer)
        return writer.bytes
    }

    static func txn(_ request: TxnRequest) -> [UInt8] {
        var writer = WireWriter()
        request.encode(into: &writer)
        return writer.bytes
    }

    static func compaction(_ revision: Int64, physical: Bool) -> [UInt8] {
        var request = CompactionRequest(revision: revision)
        request.physical = physical
        var writer = WireWriter()
        request.encode(into: &writer)
        return writer.bytes
    }

    static func grant(_ id: Int64, ttl: Int64) -> [UInt8] {
        var writer = WireWriter()
        writer.int64(1, ttl)
        writer.int64(2, id)
        return writer.bytes
    }

    static func revoke(_ id: Int64) -> [UInt8] {
        var writer = WireWriter()
        writer.int64(1, id)
        return writer.bytes
    }
}
