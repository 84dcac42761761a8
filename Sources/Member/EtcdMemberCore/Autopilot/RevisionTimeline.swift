/// When the store had which revision, since this member started. Older times are known less exactly, so that any retention can be
/// looked up in bounded memory.
struct RevisionTimeline {
    /// Samples are thinned to gaps of this fraction of their age.
    private static let resolution: Int64 = 16
    /// Thinning leaves fewer than 450 samples of ten years.
    static let capacity = 512

    private(set) var samples: [(time: Int64, revision: Int64)] = []

    mutating func note(revision: Int64, now: Int64) {
        guard revision != samples.last?.revision else { return }
        samples.append((now, revision))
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
