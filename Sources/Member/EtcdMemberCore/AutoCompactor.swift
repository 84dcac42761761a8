import EtcdConfiguration

/// Decides which revision auto compaction compacts at.
///
/// Pure: the owner passes in the time and the store's revision, and carries out the compactions.
package struct AutoCompactor: Sendable {
    /// As in etcd, the periodic mode compacts once per window, or every hour if the window is longer.
    private static let maximumInterval: Int64 = 3_600_000
    /// The revision is sampled this often between two compactions; with fewer samples the window would be coarse.
    private static let samplesPerInterval: Int64 = 10
    /// How often the revision mode checks whether to compact, in milliseconds.
    package static let revisionInterval: Int64 = 300_000

    private let mode: MemberConfiguration.AutoCompaction
    private let checkInterval: Int64
    private var samples: [(time: Int64, revision: Int64)] = []
    private var nextLook: Int64?
    private var lastCompacted: Int64 = 0
    /// When the last compaction was due; only the periodic mode reads this.
    private var compactedAt: Int64?

    /// A compactor that keeps the revisions that `mode` asks for.
    package init(_ mode: MemberConfiguration.AutoCompaction) {
        self.init(mode, checkInterval: Self.revisionInterval)
    }

    package init(_ mode: MemberConfiguration.AutoCompaction, checkInterval: Int64) {
        self.mode = mode
        self.checkInterval = checkInterval
    }

    /// The revision to compact at now, if any. Only the leader gets one; other members just take samples. `now` is in
    /// milliseconds.
    package mutating func due(now: Int64, revision: Int64, isLeader: Bool) -> Int64? {
        let interval: Int64
        switch mode {
        case .off: return nil
        case .revision: interval = checkInterval
        case .periodic(let window):
            interval = max(1, min(window, Self.maximumInterval) / Self.samplesPerInterval)
        }
        guard let look = nextLook else {
            nextLook = now + interval
            samples = [(now, revision)]
            return nil
        }
        guard now >= look else { return nil }
        nextLook = now + interval
        let target: Int64
        switch mode {
        case .off: return nil
        case .revision(let count): target = revision - count
        case .periodic(let window):
            samples.append((now, revision))
            // The newest sample that is a whole window old; those before it will never be needed.
            guard let index = samples.lastIndex(where: { $0.time <= now - window }) else { return nil }
            samples.removeFirst(index)
            if let compactedAt, now - compactedAt < min(window, Self.maximumInterval) { return nil }
            target = samples[0].revision
        }
        guard isLeader, target > 0, target > lastCompacted else { return nil }
        lastCompacted = target
        compactedAt = now
        return target
    }
}
