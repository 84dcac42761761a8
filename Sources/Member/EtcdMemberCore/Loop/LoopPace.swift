import EtcdAutopilot
import EtcdBackend
import EtcdConsensus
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
        /// How many requests may wait for the log, in both loops together.
        package var maximumWaiting = ConsensusLoop.Pace().maximumWaiting
        /// The pause between two comparisons of hashes, in milliseconds.
        package var comparisonPause = Integrity.usualPause
        package var autopilot = AutopilotPace()
        /// Whether the loop acts on its own. Tests of single steps tick and set the cluster's version
        /// themselves.
        package var actsUnasked = true

        package init() {}
    }
}
