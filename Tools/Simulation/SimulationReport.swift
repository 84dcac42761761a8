/// What came of a run.
package struct SimulationReport: Sendable {
    package var seed: UInt64
    /// A number made of all that happened: equal for equal runs.
    package var digest: UInt64
    /// What was violated first, in words; nil when nothing was.
    package var violation: String?
    /// The last happenings before a violation.
    package var last: [String]
    /// What the register clients asked.
    package var operations = 0
    package var elections = 0
    /// 1 if the clients' history alone was too much for the linearizability checker, so that the log had to decide it.
    package var undecidedHistories = 0
    /// Committed entries.
    package var entries = 0
    /// How long it took after the end of all trouble until there was a leader, in milliseconds.
    package var electionMilliseconds: Int64 = 0
    /// Whether that was longer than two election timeouts.
    package var slowElection = false
    /// How often each kind of trouble happened.
    package var faults: [String: Int] = [:]
    /// How often each kind of thing happened.
    package var happenings: [String: Int] = [:]
    /// The lasting conditions, in words.
    package var conditions: String?
    /// The most that each demand for progress has used of its bound, in percent.
    package var usedShares: [String: Int] = [:]

    /// What a check has let pass in this run.
    package var excuses: [Excuse]

    init(seed: UInt64, recorder: Recorder) {
        self.seed = seed
        excuses = Excuse.allCases.filter { recorder.count($0.kind) > 0 }
        digest = recorder.digest
        violation = recorder.violation
        last = recorder.violation == nil ? [] : recorder.last(60)
        happenings = recorder.countsByName
    }
}
