import EtcdApplier

/// Compactions whose clients wait until the old revisions are gone from the file.
///
/// The store finishes a compaction when its last drop is committed. Nobody waits for the record of that end: a start without it
/// compacts again, and finds nothing to drop.
struct PhysicalCompactions {
    /// How far the entry itself is on its way into the file.
    private enum Stage {
        case applied
        case committing
        case committed
    }

    private var waiting: [(outcome: Applier.Outcome, revision: Int64, stage: Stage)] = []

    mutating func add(_ outcome: Applier.Outcome, revision: Int64) { waiting.append((outcome, revision, .applied)) }

    mutating func commitBegins() { advance(.applied, to: .committing) }
    mutating func commitEnded() { advance(.committing, to: .committed) }

    private mutating func advance(_ stage: Stage, to next: Stage) {
        for index in waiting.indices where waiting[index].stage == stage { waiting[index].stage = next }
    }

    /// Responds to those up to the store's `finished` compaction.
    mutating func respond(finished: Int64, _ output: inout MemberCore.Output) {
        guard !waiting.isEmpty else { return }
        waiting.removeAll { compaction in
            guard compaction.revision <= finished else { return false }
            output.wantsCommit = true
            if compaction.stage == .committed { output.outcomes.append(compaction.outcome) }
            return compaction.stage == .committed
        }
    }
}
