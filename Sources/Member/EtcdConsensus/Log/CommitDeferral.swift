import EtcdRaftMessages

/// Holds back appends that are not worth waking the log's thread for.
///
/// Raft orders an append whenever the commit index rises, which is once more for each batch of entries. Nothing waits
/// for that index to be stored, and it is never synchronised. So while entries follow each other closely, it is written
/// with the next ones.
struct CommitDeferral {
    /// Entries within this many milliseconds of each other count as close; a commit index waits no longer than this for
    /// the next.
    static let maximumDelay: Int64 = 5
    /// The only voter learns a commit index on its log's thread, so writing it at once wakes nobody, and the timer of a deferred
    /// one does. It defers only after this many batches in a row that were at most `gap` milliseconds apart.
    static let steadyStream = (batches: 8, gap: Int64(2))

    /// What a follower has told its leader, or will when its log is written.
    private struct Acknowledgement: Equatable {
        var to: UInt64
        var term: UInt64
        var index: UInt64

        init?(_ response: Message) {
            guard response.type == .appendResponse, !response.reject else { return nil }
            (to, term, index) = (response.to, response.term, response.index)
        }
    }

    var isOnlyVoter = false
    /// The batches that make a steady stream.
    var leastBatches = Self.steadyStream.batches
    private var ordered = HardState()
    private var acknowledged: Acknowledgement?
    private var entriesAt = Int64.min
    private var isBusy = false
    private var steadyBatches = 0
    /// All that a deferred order says.
    private var kept: (from: UInt64, to: UInt64, state: HardState)?

    /// When the deferred order is due; the maximum time if there is none.
    var deadline: Int64 { kept == nil ? .max : entriesAt + Self.maximumDelay }

    /// The order to pass to the log for Raft's `order`; nil if it can wait.
    mutating func pass(_ order: consuming Message, now: Int64) -> Message? {
        if onlyCommits(order) {
            // Repeating an acknowledgement would wake both members. A leader that lacks the first one asks again after its next
            // heartbeat.
            order.responses.removeAll { $0.type == .appendResponse }
            if isBusy, now < entriesAt + Self.maximumDelay {
                kept = (order.from, order.to, HardState(term: order.term, vote: order.vote, commit: order.commit))
                return nil
            }
        }
        if let kept = kept.take()?.state, order.term == 0 {
            (order.term, order.vote, order.commit) = (kept.term, kept.vote, kept.commit)
        }
        if order.term != 0 { ordered = HardState(term: order.term, vote: order.vote) }
        for response in order.responses { acknowledged = Acknowledgement(response) ?? acknowledged }
        if !order.entries.isEmpty {
            steadyBatches = now <= entriesAt + Self.steadyStream.gap ? steadyBatches + 1 : 0
            isBusy = isOnlyVoter ? steadyBatches >= leastBatches : now < entriesAt + Self.maximumDelay
            entriesAt = now
        }
        return order
    }

    /// The deferred order, which must go to the log now.
    mutating func take() -> Message? {
        guard let (from, to, state) = kept.take() else { return nil }
        return Message(
            type: .storageAppend, to: to, from: from, term: state.term, commit: state.commit, vote: state.vote)
    }

    /// Whether `order` has a commit index and otherwise repeats what earlier ones had.
    private func onlyCommits(_ order: Message) -> Bool {
        guard order.entries.isEmpty, !order.hasSnapshot, order.term != 0,
            HardState(term: order.term, vote: order.vote) == ordered
        else { return false }
        return order.responses.allSatisfy { response in
            response.type == .storageAppendResponse || acknowledged != nil && Acknowledgement(response) == acknowledged
        }
    }
}
