import EtcdAPI
import EtcdConsensus
import EtcdMetrics

/// Updates the metrics of answered writes, once per turn rather than per request.
final class AnswerObservation {
    private let metrics: MemberMetrics
    private var durations: RequestDurations
    /// The requests that were proposed together and are answered in a row.
    private var group: (arrival: Int64, proposed: Int64, count: Int) = (0, 0, 0)

    init(_ metrics: MemberMetrics) {
        self.metrics = metrics
        durations = RequestDurations(metrics.server)
    }

    /// Notes where the time of answered requests went, which were durable and applied at these times.
    func note(_ answers: [ConsensusLoop.Answer], durable: Int64, applied: Int64) {
        for answer in answers {
            durations.note(answer.kind, succeeded: answer.succeeded, from: answer.arrival, to: applied)
            if answer.proposed == group.proposed && answer.arrival == group.arrival {
                group.count += 1
            } else {
                noteGroup(durable: durable, applied: applied)
                group = (answer.arrival, answer.proposed, 1)
            }
        }
        noteGroup(durable: durable, applied: applied)
    }

    func flush(applied: Int64) { durations.flush(to: applied) }

    private func noteGroup(durable: Int64, applied: Int64) {
        if group.count > 0 && group.proposed > 0 {
            metrics.stages.queue.observe(nanoseconds: group.proposed - group.arrival, times: group.count)
            metrics.stages.sync.observe(nanoseconds: max(0, durable - group.proposed), times: group.count)
            metrics.stages.apply.observe(nanoseconds: applied - durable, times: group.count)
        }
        group = (0, 0, 0)
    }
}

extension ConsensusLoop.Answer {
    fileprivate var succeeded: Bool {
        if case .success = reply { true } else { false }
    }
}
