import EtcdAutopilot
import EtcdBackend
import EtcdRepair

extension MemberLoop {
    /// The loop's intervals and step sizes, which the simulator makes smaller than a server's.
    package struct Pace {
        package var purge: Int64?
        /// How often an automatic compaction by revisions is considered, in milliseconds.
        package var autoCompactionCheck = AutoCompactor.revisionInterval
        /// The changes one step of a compaction drops.
        package var compactionStep: Int?
        /// The bytes and records one step of a defragmentation copies.
        package var defragmentationPiece = Defragmentation.usualPiece
        /// How many requests may wait for the log. etcd would need tens of gigabytes for as many.
        package var maximumWaiting = 1_000_000
        /// After this many batches in close succession, the only voter writes a commit index with the next entries.
        package var steadyBatches = CommitDeferral.steadyStream.batches
        /// The pause between two comparisons of hashes, in milliseconds.
        package var comparisonPause = Integrity.usualPause
        /// How long a request that was with the last leader may at least still take once the next one commits, in milliseconds. A leader that
        /// steps down forwards what reaches it late, and that usually succeeds.
        package var failoverGrace: Int64 = 500
        /// A call about a lease with no more keys than this costs little more than its decoding, and never waits for its turn.
        package var shortWalk = 64
        package var autopilot = AutopilotPace()
        /// Whether the loop acts on its own. Tests of single steps tick, campaign and set the cluster's version
        /// themselves.
        package var actsUnasked = true

        package init() {}
    }
}
