/// When a defragmentation takes its next step, so that commits find the disk free. Times are in nanoseconds.
package struct DefragmentationPace {
    /// After this long without commits, no writer needs to share the disk.
    private static let quietTime: Int64 = 500_000_000
    /// Its owner sleeps until whole milliseconds.
    private static let tick: Int64 = 1_000_000

    /// Commits wait at most this long for the copy, however long they have taken themselves.
    private static let maximumTurn: Int64 = 1_000_000_000

    private let startedAt: Int64
    /// When the next step is due.
    package private(set) var nextStep: Int64
    private var lastCommit: Int64 = 0
    private var longestStep: Int64 = 0
    /// For how long steps still follow each other.
    private var turn: Int64 = 0

    package init(startingAt now: Int64) {
        startedAt = now
        nextStep = now
    }

    /// A commit took from `start` to `end`, and the copy gets as long. On a slow disk the next commit always waits, so each step would
    /// otherwise cost one.
    package mutating func committed(from start: Int64, to end: Int64) {
        lastCommit = end
        turn = min(end - start, Self.maximumTurn)
    }

    /// Whether the step that was just taken is followed by another, before any order.
    package var keepsTurn: Bool { turn > 0 }

    /// A step took from `start` to `end`.
    package mutating func stepped(from start: Int64, to end: Int64) {
        longestStep = max(longestStep, end - start)
        turn -= end - start
        guard !keepsTurn, end - lastCommit < Self.quietTime else { return nextStep = end }
        // Half of the disk's and the processor's time is left to writers. How long a write can wait depends on the size of
        // a step, not on the pause.
        let pause = max(end - start, Self.tick / 2)
        nextStep = (end + pause + Self.tick / 2) / Self.tick * Self.tick
    }

    /// The report of a defragmentation whose last step took from `start` to `end`.
    package func report(lastStepFrom start: Int64, to end: Int64) -> DefragmentationReport {
        DefragmentationReport(
            nanoseconds: end - startedAt, pauseNanoseconds: end - start,
            longestStepNanoseconds: max(longestStep, end - start))
    }
}
