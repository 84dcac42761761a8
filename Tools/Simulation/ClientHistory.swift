import Linearizability

/// What the register clients asked and were told, and the check that it is linearizable.
struct ClientHistory {
    /// How much the checker may look at for one set of keys; few histories need more.
    private static let searchLimit = 20_000

    private(set) var history = History()
    /// The ids under which writes were proposed, by their places in the history.
    private var requests: [Int: UInt64] = [:]

    /// Returns the operation's place.
    @discardableResult
    mutating func append(_ operation: HistoryOperation) -> Int {
        history.operations.append(operation)
        return history.operations.count - 1
    }

    mutating func proposed(_ place: Int, as id: UInt64) { requests[place] = id }

    mutating func failed(_ place: Int) { history.operations[place].outcome = .failed }

    /// The write at `place` was answered; `number` is the second field of its response.
    mutating func completed(_ place: Int, revision: Int64, number: UInt64, at time: Int64) {
        var completion = Completion(revision: revision)
        switch history.operations[place].action {
        case .access(.put): completion.results = [.put]
        case .access(.delete): completion.results = [.deleted(Int(number))]
        case .compareAndSet:
            completion.succeeded = number == 1
            completion.results = completion.succeeded ? [.put] : []
        case .transaction(let transaction): completion.results = transaction.then.map { _ in .put }
        case .access(.get), .serializableGet: return
        }
        history.operations[place].returned = time
        history.operations[place].outcome = .completed(completion)
    }

    /// Demands that the history is linearizable, and returns whether the log was needed to decide that.
    ///
    /// Many writes without an answer leave the checker too many orders to try. The log then says which of them were done, and they
    /// count as answered at `time`, the end of the run. An order for that history is one for what the clients saw, too.
    func check(by model: KeyValueModel, at time: Int64, _ recorder: Recorder) -> Bool {
        var check = HistoryCheck(history, limit: Self.searchLimit)
        let needsLog = check.violations.isEmpty && !check.undecided.isEmpty
        if needsLog { check = HistoryCheck(resolved(by: model, at: time)) }
        if let found = check.violations.first { recorder.violate("the history is not linearizable: \(found)") }
        recorder.check(check.undecided.isEmpty, "the history of \(check.undecided) cannot be checked")
        return needsLog
    }

    private func resolved(by model: KeyValueModel, at time: Int64) -> History {
        var resolved = self
        for (place, operation) in history.operations.enumerated() where operation.outcome == .unknown {
            if case .success(let revision, let number)? = requests[place].flatMap({ model.expected[$0] }) {
                resolved.completed(place, revision: revision, number: number ?? 0, at: time)
            } else {
                resolved.failed(place)
            }
        }
        return resolved.history
    }
}
