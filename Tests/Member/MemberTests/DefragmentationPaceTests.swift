import EtcdMemberCore
import Testing

/// A defragmentation leaves half of the time to writers, if there are any. Times are in microseconds.
@Suite struct DefragmentationPaceTests {
    @Test(
        arguments: [
            // Nobody writes.
            (sinceCommit: 600_000, step: 1_300, next: 1_300),
            // The pause is as long as the step, to the nearest millisecond, and never left out.
            (sinceCommit: 50_000, step: 1_100, next: 2_000),
            (sinceCommit: 50_000, step: 1_300, next: 3_000),
            (sinceCommit: 50_000, step: 40_000, next: 80_000),
            (sinceCommit: 50_000, step: 100, next: 1_000),
        ] as [(sinceCommit: Int64, step: Int64, next: Int64)])
    func theNextStep(sinceCommit: Int64, step: Int64, next: Int64) {
        let start: Int64 = 7_000_000
        var pace = DefragmentationPace(startingAt: start * 1_000)
        pace.committed(from: (start - sinceCommit) * 1_000, to: (start - sinceCommit) * 1_000)
        pace.stepped(from: start * 1_000, to: (start + step) * 1_000)
        #expect(pace.nextStep == (start + next) * 1_000)
    }

    /// A step takes a millisecond.
    @Test(arguments: [(commit: 500, steps: 1), (300_000, 300), (60_000_000, 1_000)] as [(commit: Int64, steps: Int)])
    func theCopyGetsAsLongAsACommitTook(commit: Int64, steps: Int) {
        var pace = DefragmentationPace(startingAt: 0)
        var (now, taken) = (commit * 1_000, 0)
        pace.committed(from: 0, to: now)
        repeat {
            #expect(pace.nextStep <= now)
            pace.stepped(from: now, to: now + 1_000_000)
            (now, taken) = (now + 1_000_000, taken + 1)
        } while pace.keepsTurn
        #expect(taken == steps)
    }
}
