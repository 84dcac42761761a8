import EtcdBackend

/// Reads the whole database once in each interval, in small steps, so that corruption is found in what no client reads.
/// It belongs to the owner of the ``BackendWork``. Times are in milliseconds.
package struct Scrub {
    package struct Pace: Sendable {
        /// The most that a step reads. A commit waits for one step at most.
        package var piece = 256 << 10
        /// Each step also notices a file that was truncated or removed, so steps are at most this far apart.
        package var maximumPause: Int64 = 1_000
        /// With the largest steps, that is 25 MB a second. A shorter interval is not kept.
        package var leastPause: Int64 = 10

        package init() {}
    }

    /// What a step has done.
    package struct Step {
        package var bytes = 0
        /// Whether all of the file has been read since the start or the last such step.
        package var completesPass = false
        /// Reported when it begins, and then at intervals. A missing file calls for ``MemberLoop/Event/databaseRemoved``.
        package var absence: ScrubTarget.Absence?
    }

    /// How soon an absence that lasts is reported again, and so how soon a file that could not be written back is tried again.
    private static let reminderPause: Int64 = 10_000

    package private(set) var nextStep: Int64
    var target: ScrubTarget
    private let interval: Int64
    private let pace: Pace
    private var position: Int
    /// The bytes of this pass so far.
    private var covered = 0
    private var reported: (absence: ScrubTarget.Absence, at: Int64)?

    /// Nil if `interval` turns the scrub off. The time of day decides where it begins, so a member that restarts often goes
    /// on about where it stopped, with nothing stored.
    package init?(_ target: ScrubTarget, interval: Int64, now: Int64, unixMilliseconds: UInt64, pace: Pace = Pace()) {
        guard interval > 0 else { return nil }
        (self.target, self.interval, self.pace) = (target, interval, pace)
        position = Int(Double(unixMilliseconds % UInt64(interval)) / Double(interval) * Double(target.fileSize))
        nextStep = now + min(pace.maximumPause, interval)
    }

    /// Takes the step that is due at ``nextStep``.
    package mutating func step(at now: Int64) -> Step {
        let size = target.fileSize
        let bytesPerMillisecond = Double(size) / Double(interval)
        let longest = Double(min(pace.maximumPause, interval))
        let pause = max(pace.leastPause, Int64(min(Double(pace.piece) / bytesPerMillisecond, longest)))
        nextStep = now + pause
        if position >= size { position = 0 }
        let bytes = min(pace.piece, Int(bytesPerMillisecond * Double(pause)) + 1)
        guard let end = target.verify(from: position, bytes: bytes) else { return Step() }
        let step = Step(
            bytes: end - position, completesPass: covered + end - position >= size, absence: absence(at: now))
        // Commits try that too, but there may be none.
        if step.absence == .checksums { target.storeMissingChecksums() }
        (position, covered) = (end, step.completesPass ? 0 : covered + step.bytes)
        return step
    }

    private mutating func absence(at now: Int64) -> ScrubTarget.Absence? {
        let found = target.absence
        if let reported, reported.absence == found, now < reported.at + Self.reminderPause { return nil }
        reported = found.map { ($0, now) }
        return found
    }
}
