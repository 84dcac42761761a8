import EtcdAPI
import EtcdAuth

/// A request of the member itself that waits for a leader.
struct HeldRequest {
    var id: UInt64
    var data: [UInt8]
    var deadline: Int64
}

/// The requests that a member makes itself. They are few, and do not wait for room in the log.
extension Consensus {
    func nextRequestID() -> UInt64 { requestIDs.next() }

    /// Proposes requests, encoded as log entries; without a leader they wait for one.
    package func propose(_ requests: [(id: UInt64, data: [UInt8])], now: Int64) {
        guard !requests.isEmpty else { return }
        if held.isEmpty && !waitsForLog && tryPropose(requests.map(\.data)) { return }
        let deadline = now + settings.requestTimeout
        held += requests.map { HeldRequest(id: $0.id, data: $0.data, deadline: deadline) }
    }

    /// Whether proposals can go to Raft now. Otherwise they wait for the next leader.
    var takesProposals: Bool { leader != 0 && (!isLeader || raft.leadTransferee == 0) }

    /// Proposes requests now or not at all.
    func tryPropose(_ data: [[UInt8]]) -> Bool { leader != 0 && (try? raft.propose(data)) != nil }

    func releaseHeld(now: Int64) {
        guard !held.isEmpty else { return }
        held.removeAll { request in
            guard now >= request.deadline else { return false }
            fail(request.id, timeoutError(ofRequestFrom: request.deadline - settings.requestTimeout))
            return true
        }
        if !held.isEmpty, !waitsForLog, tryPropose(held.map(\.data)) { held.removeAll() }
    }

    /// Tells whoever waits for the request `id`, on either side of the member, that it has failed.
    func fail(_ id: UInt64, _ error: EtcdError) {
        output.failures.append(RequestOutcome(id: id, .failure(error)))
        report.news.append(.failed(request: id, error))
    }

    /// The data of an entry that changes nothing on members of any version: a request that lists the alarms.
    func entryWithoutEffect() -> [UInt8] { entry(.alarm, []).data }

    func entry(_ kind: RaftRequestView.Kind, _ request: [UInt8], caller: Caller? = nil) -> (id: UInt64, data: [UInt8]) {
        let id = nextRequestID()
        return (id, request.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: id, caller: caller) })
    }
}

/// The entries for whose outcomes the state machine's loop waits. That loop sees them applied, but only Raft's side knows when they are
/// late or lost.
struct AwaitedEntries {
    /// When each was proposed, by its request's id.
    private var starts: [UInt64: Int64] = [:]

    var ids: [UInt64] { Array(starts.keys) }

    mutating func add(_ id: UInt64, now: Int64) { starts[id] = now }

    mutating func forget(_ ids: some Sequence<UInt64>) {
        guard !starts.isEmpty else { return }
        for id in ids { starts[id] = nil }
    }

    /// Fails those that have timed out.
    mutating func expire(_ core: Consensus, now: Int64) {
        let expired = starts.filter { now >= $0.value + core.settings.requestTimeout }
        for (id, start) in expired.sorted(by: { $0.key < $1.key }) {
            starts[id] = nil
            core.fail(id, core.timeoutError(ofRequestFrom: start))
        }
    }
}
