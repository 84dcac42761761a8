import EtcdInvariants

/// When the store had which revision, by this process's monotonic clock. Older times are known less exactly, so that any retention can be
/// looked up in bounded memory.
struct RevisionTimeline {
    /// Samples are thinned to gaps of this fraction of their age.
    private static let resolution: Int64 = 16
    /// Thinning leaves fewer than 450 samples of ten years.
    static let capacity = 512
    /// Ten years. What is older is passed on as that old.
    static let maximumAge: Int64 = 10 * 365 * 86_400_000

    private(set) var samples: [(time: Int64, revision: Int64)] = []

    mutating func note(revision: Int64, now: Int64) {
        guard revision != samples.last?.revision else { return }
        // A store that goes back has another history.
        if revision < samples.last?.revision ?? 0 { samples = [] }
        samples.append((now, revision))
        thin(now: now)
    }

    func ages(now: Int64) -> [AutopilotRecord.Age] {
        samples.map { .init(revision: $0.revision, milliseconds: min(max(0, now - $0.time), Self.maximumAge)) }
    }

    /// Adds what another run or member knew of the same history. Each age is a lower bound, so the greater one counts.
    mutating func merge(_ ages: [AutopilotRecord.Age], receivedAt: Int64, now: Int64) {
        let newest = samples.last?.revision
        // Clocks count whole milliseconds, and an age that is passed to and fro must not grow by that rounding.
        let learned = ages.map { (time: receivedAt - $0.milliseconds + 1, revision: $0.revision) }
        let all = (samples + learned).sorted { ($0.time, $1.revision) < ($1.time, $0.revision) }
        samples = []
        for sample in all where sample.revision > samples.last?.revision ?? -1 { samples.append(sample) }
        invariant(samples.last?.revision == newest, "the age of a revision is known that the store has not reached")
        thin(now: now)
    }

    private mutating func thin(now: Int64) {
        guard samples.count > Self.capacity else { return }
        var kept = [samples[samples.count - 1]]
        for sample in samples.dropFirst().dropLast().reversed()
        where kept[kept.count - 1].time - sample.time > (now - sample.time) / Self.resolution {
            kept.append(sample)
        }
        samples = [samples[0]] + kept.reversed()
    }

    /// A revision that the store had reached `age` milliseconds ago; 0 if none is known.
    func revision(age: Int64, now: Int64) -> Int64 { samples.last { now - $0.time >= age }?.revision ?? 0 }
}
