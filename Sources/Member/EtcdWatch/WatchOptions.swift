import EtcdBudget

/// The ids in a hub's responses, and its limits.
package struct WatchOptions: Sendable {
    /// The cluster's id, in each response's header.
    package var clusterID: UInt64
    /// The member's id, in each response's header.
    package var memberID: UInt64
    /// A response of this size or more, in bytes, is split for a watcher that asked for fragments: etcd's request limit
    /// of 1.5 MiB and an allowance of 512 KiB.
    package var fragmentBytes = 2 << 20
    /// When more bytes than this wait to be written on a stream, it is *full* until only half as many wait.
    package var streamByteLimit = 1 << 20
    /// How many more responses a full stream keeps in its *backlog*. It keeps any number of those that a compaction would take.
    package var backlogResponses = 0
    /// The memory for the backlogs of all streams, in which events that several watchers get together count once.
    package var backlogByteLimit = 192 << 20
    /// A client that has not read what was pending on its stream for this long is *stalled*. A link of 2 MB/s carries
    /// ``streamByteLimit`` for each of some twenty streams in that time.
    package var stallMilliseconds: Int64 = 10_000
    /// By how much `db` may grow while lagging watchers read what a compaction removes: a few commits, and far less near the quota.
    package var growthByteLimit = 64 << 20
    /// The member's; 0 or less for none.
    package var quota = 0
    /// Events that are more revisions behind than this are a *replay*. It stays out of the backlog, where the events of other
    /// watchers would queue behind it. etcd sends a watcher as many revisions at once.
    package var recentRevisions: Int64 = 1_000
    /// When a revision brings a batch over this many bytes of events, the next revision begins a new response, so that
    /// a busy applier does not make one giant response.
    package var responseByteLimit = 1 << 20
    /// The maximum number of scans of history in progress at once, 1 to 200. With more, late watchers would start
    /// sooner, but the same history would be read more often.
    package var maximumScans = 8
    /// Further scans, split from those that wait for the disk: about all that an index of one byte leaves.
    static let splitScans = 50
    /// The maximum number of watchers of a hub; a slot is a 32-bit number, and a row with its key takes about 200
    /// bytes.
    package var maximumWatchers = 16 << 20
    package var rules = LoadRules()
    /// Where the hub notes the rules that it applies.
    package var ledger = LoadLedger()

    /// The default limits for the member with these ids.
    package init(clusterID: UInt64, memberID: UInt64) {
        self.clusterID = clusterID
        self.memberID = memberID
    }
}
