import EtcdAPI
import EtcdMVCC
import EtcdWireFormat

/// A request that may touch any number of keys. It is applied in steps, so that the applying thread can do other work
/// in between. Nothing of it is visible until the last step.
///
/// The work is counted in keys, not in time, so that the same entries are always divided in the same places.
protocol SteppedRequest {
    /// Continues until `budget` is used up; the work done is taken off it. Returns the response when all is
    /// done, nil when there is more to do.
    mutating func step(_ applier: Applier, _ budget: inout Int) throws(EtcdError) -> ResponseLayout?
}

/// A request between two of its steps. They change it in place, because it may hold a million keys.
final class UnfinishedRequest {
    var request: any SteppedRequest
    /// When its first step began.
    let observedFrom: Int64

    init(_ request: consuming some SteppedRequest, observedFrom: Int64) {
        self.request = request
        self.observedFrom = observedFrom
    }
}

extension Applier {
    /// Begins the store's transaction for a request that will touch about `keys` keys. When the budget does not cover
    /// them, there will be pauses, in which the store shows the state before the transaction.
    func beginTransaction(keys: Int, budget: Int) {
        pausesTransaction = keys > budget
        if pausesTransaction { store.beginLong(changes: keys) } else { store.begin() }
    }

    /// Calls `body` with the budget that it may use now, which is unlimited if the transaction was begun without
    /// pauses.
    ///
    /// After the checks before a transaction, only a damaged store can make it fail half-way. This member then stops.
    func withinTransaction<Result>(
        _ budget: inout Int, _ body: (inout Int) throws(EtcdError) -> Result
    ) throws(EtcdError) -> Result {
        do throws(EtcdError) {
            guard !pausesTransaction else { return try body(&budget) }
            var left = Int.max
            defer { budget = max(0, budget - (Int.max - left)) }
            return try body(&left)
        } catch {
            stop("a transaction failed half-way: \(error)")
            endTransaction()
            throw error
        }
    }
}

/// A deletion of a range of keys within a transaction.
struct Deletion {
    private let request: DeleteRangeRequest
    /// The key to continue with.
    private var next: [UInt8]
    private var deleted = 0
    private var previous: [[UInt8]] = []
    private var postponed: ChunkedRange?

    init(_ request: DeleteRangeRequest) {
        self.request = request
        next = request.key
    }

    /// Deletes as many keys as the budget allows, and returns whether none is left.
    mutating func step(_ applier: Applier, _ budget: inout Int) throws(EtcdError) -> Bool {
        guard budget > 0 else { return false }
        if request.prevKV && applier.answers {
            if deleted == 0 {
                postponed = try applier.postpone(RangeRequest(key: next, rangeEnd: request.rangeEnd), field: 3)
            }
            if postponed == nil { previous += try applier.stored(from: next, to: request.end, budget) }
        }
        let step = applier.store.deleteRange(key: next, end: request.end, limit: budget)
        deleted += step.deleted
        budget = max(0, budget - step.deleted - 1)
        guard let key = step.next else { return true }
        next = key
        return false
    }

    func response(_ header: ResponseHeader) -> ResponseLayout {
        var writer = DeleteRangeResponseWriter(header: header, deleted: Int64(deleted))
        for pair in previous { pair.withUnsafeBytes { writer.append(previous: $0) } }
        let bytes = writer.finish().bytes
        return postponed.map { .previous(head: bytes, $0) } ?? .bytes(bytes)
    }
}

/// A request to delete a range of keys.
struct DeleteRangeSteps: SteppedRequest {
    private let request: DeleteRangeRequest
    private var deletion: Deletion?
    private var isDeleted = false

    init(_ request: DeleteRangeRequest) {
        self.request = request
    }

    mutating func step(_ applier: Applier, _ budget: inout Int) throws(EtcdError) -> ResponseLayout? {
        var deletion = if let rest = self.deletion { rest } else { begin(applier, budget) }
        self.deletion = nil
        let isDone = try applier.withinTransaction(&budget) { (budget) throws(EtcdError) in
            if !isDeleted { isDeleted = try deletion.step(applier, &budget) }
            return isDeleted && applier.moveLeases(&budget)
        }
        guard isDone else {
            self.deletion = deletion
            return nil
        }
        applier.endTransaction()
        return applier.answers ? deletion.response(applier.header()) : .bytes([])
    }

    private func begin(_ applier: Applier, _ budget: Int) -> Deletion {
        let before = applier.counts
        applier.countDeletion(request)
        applier.counts.endTransaction(from: before)
        let keys = TxnExecution.weight(of: .deleteRange(request), on: applier.store)
        applier.beginTransaction(keys: keys, budget: budget)
        return Deletion(request)
    }
}

/// A transaction.
struct TxnSteps: SteppedRequest {
    private enum Stage {
        case deciding, running
        case ending(TxnExecution.Responses)
    }

    private let request: TxnRequest
    private var execution: TxnExecution
    private var stage = Stage.deciding
    /// The deletion that is in progress.
    private var deletion: Deletion?
    /// The reads and writes so far.
    private var operations = 0

    init(_ request: TxnRequest) {
        self.request = request
        execution = TxnExecution(request)
    }

    mutating func step(_ applier: Applier, _ budget: inout Int) throws(EtcdError) -> ResponseLayout? {
        if case .deciding = stage {
            guard execution.decide(on: applier.reads, &budget) else { return nil }
            defer { applier.countReads(&execution) }
            try execution.check(request, on: applier.reads) { applier.lessor.contains($0) }
            applier.beginTransaction(keys: execution.weight(request, on: applier.store), budget: budget)
            stage = .running
            // One operation may read a million keys. That is left to a full turn, not an inline one.
            if applier.pausesTransaction {
                budget = 0
                return nil
            }
        }
        let before = applier.counts.operations
        let responses = try applier.withinTransaction(&budget) { (budget) throws(EtcdError) in
            try run(applier, &budget)
        }
        operations += applier.counts.operations - before
        guard let responses else { return nil }
        applier.endTransaction()
        if operations > 1 { applier.counts.transactions += 1 }
        return applier.answers ? ResponseLayout(responses, header: applier.header()) : .bytes([])
    }

    private mutating func run(
        _ applier: Applier, _ budget: inout Int
    ) throws(EtcdError) -> TxnExecution.Responses? {
        if case .ending(let responses) = stage { return applier.moveLeases(&budget) ? responses : nil }
        var deletion = self.deletion
        self.deletion = nil
        let responses = try execution.run(request) { (operation) throws(EtcdError) in
            guard budget > 0 else { return nil }
            guard case .deleteRange(let request) = operation else {
                return try applier.execute(operation, &budget)
            }
            if deletion == nil { applier.countDeletion(request) }
            var current = deletion ?? Deletion(request)
            deletion = nil
            guard try current.step(applier, &budget) else {
                deletion = current
                return nil
            }
            let header = ResponseHeader(revision: applier.store.visibleRevision)
            return (.deleteRange, applier.answers ? current.response(header) : .bytes([]))
        }
        self.deletion = deletion
        guard let responses else { return nil }
        stage = .ending(responses)
        return applier.moveLeases(&budget) ? responses : nil
    }
}
