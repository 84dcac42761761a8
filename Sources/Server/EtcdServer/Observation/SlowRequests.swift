import EtcdAPI
import EtcdApplier
import EtcdBudget
import EtcdGoText
import EtcdMetrics
import EtcdRPC
import Logging
import Synchronization

/// Logs requests that took longer than they should, with etcd's lines and the rules for load that applied meanwhile.
final class SlowRequests: Sendable {
    /// How many lines are written per second. Further ones are counted, and the next line says how many there were. A
    /// disk that hangs makes every request slow.
    private static let linesPerSecond = 50

    private struct Allowance {
        var second: Int64 = 0
        var lines = 0
        var suppressed = 0
    }

    /// An entry or a read that takes longer than this is slow, in nanoseconds (etcd's `--warning-apply-duration`).
    let applyLimit: Int64
    /// The same for a whole call (etcd's `--warning-unary-request-duration`).
    let callLimit: Int64
    private let slowApplies: Counter
    private let load: LoadLedger
    private let logger: Logger
    private let allowance = Mutex(Allowance())

    init(applyLimit: Int64, callLimit: Int64, metrics: MemberMetrics, logger: Logger) {
        self.applyLimit = applyLimit
        self.callLimit = callLimit
        slowApplies = metrics.server.slowApplies
        load = metrics.load
        self.logger = logger
    }

    /// Where the time of a read went, in nanoseconds.
    struct ReadStages {
        /// Until everything that was committed when the read arrived was known and applied here.
        var index: Int64
        /// The read itself; for a read in chunks, until its length was known.
        var read: Int64

        var total: Int64 { index + read }
    }

    /// An entry took too long.
    func noteApply(took: Int64, request: String, reply: Applier.Reply) {
        note(reply, took: took, fields(took, "", request))
    }

    /// A read took too long.
    func noteRead(_ stages: ReadStages, prefix: String, request: String, reply: Applier.Reply) {
        note(reply, took: stages.total, fields(stages, prefix, request))
    }

    private func fields(_ stages: ReadStages, _ prefix: String, _ request: String) -> Logger.Metadata {
        var fields = fields(stages.total, prefix, request)
        fields["stage"] = stages.index > stages.read ? "read_index" : "read"
        fields["read_index"] = .string(GoDuration.text(nanoseconds: stages.index))
        fields["read"] = .string(GoDuration.text(nanoseconds: stages.read))
        return fields
    }

    private func fields(_ took: Int64, _ prefix: String, _ request: String) -> Logger.Metadata {
        [
            "took": .string(GoDuration.text(nanoseconds: took)),
            "expected-duration": .string(GoDuration.text(nanoseconds: applyLimit)),
            "prefix": .string(prefix), "request": .string(request),
        ]
    }

    private func note(_ reply: Applier.Reply, took: Int64, _ fields: Logger.Metadata) {
        slowApplies.add()
        var fields = fields
        switch reply {
        case .message(let message), .whenCompacted(_, let message):
            fields["response"] = .string("size:\(message.count)")
        case .chunked, .storeV2: break
        case .failure(let error):
            fields["response"] = ""
            fields["error"] = .string(error.message)
        }
        warn("apply request took too long", took: took, fields)
    }

    /// A read that is sent in chunks took too long until its length was known, or until it failed.
    func noteRead(_ stages: ReadStages, prefix: String, request: String, outcome: Result<Int, EtcdError>) {
        slowApplies.add()
        var fields = fields(stages, prefix, request)
        switch outcome {
        case .success(let size): fields["response"] = .string("size:\(size)")
        case .failure(let error):
            fields["response"] = ""
            fields["error"] = .string(error.message)
        }
        warn("apply request took too long", took: stages.total, fields)
    }

    /// Where the time of a write went, in nanoseconds.
    struct Stages {
        var queue: Int64
        var sync: Int64
        var apply: Int64
    }

    /// A write took too long, from its arrival until it was applied; the line names the stage that took most.
    func noteWrite(_ path: String, peer: String, _ stages: Stages) {
        let all = [("queue", stages.queue), ("sync", stages.sync), ("apply", stages.apply)]
        guard let slowest = all.max(by: { $0.1 < $1.1 }) else { return }
        let took = all.reduce(0) { $0 + $1.1 }
        warn(
            "request was slow", took: took,
            [
                "method": .string(path), "remote": .string(peer), "stage": .string(slowest.0),
                "took": .string(GoDuration.text(nanoseconds: took)),
                "queue": .string(GoDuration.text(nanoseconds: stages.queue)),
                "sync": .string(GoDuration.text(nanoseconds: stages.sync)),
                "apply": .string(GoDuration.text(nanoseconds: stages.apply)),
                "expected-duration": .string(GoDuration.text(nanoseconds: callLimit)),
            ])
    }

    /// A unary call took too long from its headers to its response.
    func noteCall(_ call: CallSummary) {
        warn(
            "request stats", took: call.duration.nanoseconds,
            [
                "time spent": .string(GoDuration.text(nanoseconds: call.duration.nanoseconds)),
                "remote": .string(call.peer),
                "response type": .string(call.path), "code": .string(call.code.name),
                "request count": .stringConvertible(call.traffic.messagesReceived),
                "request size": .stringConvertible(call.traffic.bytesReceived),
                "response count": .stringConvertible(call.traffic.messagesSent),
                "response size": .stringConvertible(call.traffic.bytesSent),
            ])
    }

    private func warn(_ line: Logger.Message, took: Int64, _ fields: Logger.Metadata) {
        let second = Clock.milliseconds / 1000
        let suppressed = allowance.withLock { allowance -> Int? in
            if allowance.second != second { (allowance.second, allowance.lines) = (second, 0) }
            guard allowance.lines < Self.linesPerSecond else {
                allowance.suppressed += 1
                return nil
            }
            allowance.lines += 1
            defer { allowance.suppressed = 0 }
            return allowance.suppressed
        }
        guard let suppressed else { return }
        var fields = fields
        if suppressed > 0 { fields["suppressed-lines"] = .stringConvertible(suppressed) }
        let rules = load.rules(appliedWithin: .nanoseconds(took))
        if !rules.isEmpty { fields["load-rules"] = .string(rules.map(\.rawValue).joined(separator: ",")) }
        logger.warning(line, metadata: fields)
    }
}
