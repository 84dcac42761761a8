import EtcdBolt
import Synchronization

/// A frozen generation on its way into the file: one Bolt write transaction, to be run on any thread but the owner's.
public final class CommitJob: Sendable {
    /// The number of puts and deletes that the job writes.
    public let operations: Int

    private let generation: FrozenGeneration
    private let offered: [RevisionKey]
    private let budget: DropBudget
    private let borrowed: BorrowedPages
    /// How many of the offered drops the commit has taken.
    let takenDrops = Atomic(0)
    private let moved = Atomic(0)
    private let current: CurrentDatabase
    private let path: String
    private let outcome = Mutex<CommitOutcome?>(nil)

    init(
        generation: FrozenGeneration, offered: [RevisionKey], budget: DropBudget, borrowed: BorrowedPages,
        current: CurrentDatabase, path: String
    ) {
        (self.offered, self.budget, self.borrowed) = (offered, budget, borrowed)
        self.generation = generation
        self.current = current
        self.path = path
        operations = generation.operations
    }

    /// Whether it may take a part of a compaction.
    package var hasDrops: Bool { !offered.isEmpty }

    /// About the bytes of kept changes that its drops have written again, once it has run.
    package var movedBytes: Int { moved.load(ordering: .acquiring) }

    /// Writes the generation, synchronises the file and opens the read transaction that shows it. A generation that
    /// could not be written stays readable, and the member must stop: what follows could not be stored either.
    public func run() throws(BackendError) { try run { _ in } }

    /// As ``run()``; `entering` is told of the phases of the Bolt commit.
    package func run(entering: @escaping (CommitPhase?) -> Void) throws(BackendError) {
        let database = current.database
        defer { withExtendedLifetime(generation) {} }
        var (borrowed, compacted) = (borrowed, WritableBucket?.none)
        // Before the transaction begins, which frees the pages of the readers that have ended.
        let returning = hasDrops ? borrowed.takeReturning(oldestRead: database.oldestRead) : []
        do throws(BoltError) {
            let transaction = try database.beginWrite()
            do throws(BoltError) {
                try generation.write(to: transaction)
                if hasDrops {
                    guard let bucket = try transaction.bucket(BackendBucket.key.name) else {
                        throw .missing(offered[0])
                    }
                    bucket.fillPercent = FrozenGeneration.sequentialFillPercent
                    (bucket.listsMovesFrom, compacted) = (borrowed.start, bucket)
                    let before = bucket.unfoldedLeaves.kept
                    takenDrops.store(try budget.spend(on: offered, after: returning, in: bucket), ordering: .releasing)
                    moved.store(max(0, bucket.unfoldedLeaves.kept - before), ordering: .releasing)
                }
            } catch {
                transaction.rollback()
                throw error
            }
            try transaction.commit(entering: entering)
        } catch {
            throw current.damage.noting(.bolt(error))
        }
        let view = try FileView(database, path: path, damage: current.damage)
        if let compacted { borrowed.note(compacted.movedLeaves, by: view.transaction.id) }
        let result = CommitOutcome(
            view: view, borrowed: borrowed, fileSize: database.fileSize, sizeInUse: database.sizeInUse)
        outcome.withLock { $0 = result }
    }

    /// All that ``run()`` has changed in the file.
    var written: FrozenGeneration {
        var written = generation
        written.dropped += offered.prefix(takenDrops.load(ordering: .acquiring))
        return written
    }

    /// The result of ``run()``, or nil when it has not succeeded.
    func takeOutcome() -> CommitOutcome? {
        outcome.withLock { outcome in
            defer { outcome = nil }
            return outcome
        }
    }
}

/// The file as a commit left it.
struct CommitOutcome: Sendable {
    let view: FileView
    let borrowed: BorrowedPages
    let fileSize: Int
    let sizeInUse: Int
}

/// The 8 bytes of `value`, most significant first.
func bigEndianBytes(_ value: UInt64) -> [UInt8] {
    withUnsafeBytes(of: value.bigEndian) { [UInt8]($0) }
}
