/// A watch stream of a client, with its watchers.
struct WatchStream {
    enum Flow {
        /// It takes responses, if only into its backlog.
        case open
        /// The backlog has no room. Its watchers are set aside as events come up for them.
        case blocked
        /// It has lost its backlog to others, and gets none until its client reads again.
        case evicted
    }

    /// The server's id for it; nil for a free row.
    var id: WatchStreamID?
    /// The watchers' rows by watch id.
    var watchers: [Int64: Int32] = [:]
    /// Where the search for a free watch id continues.
    var nextID: Int64 = 0
    /// The bytes delivered and not yet reported as written.
    var pendingBytes = 0
    /// Since when the client has taken none of those, in milliseconds.
    var lastProgress: Int64 = 0
    /// Whether more than the limit is pending. Further responses wait in the backlog.
    var isFull = false
    var backlog: [WatchDelivery] = []
    /// What the backlog takes on the wire.
    var backlogBytes = 0
    /// What is unwritten up to the end of the last response of a replay.
    var bytesThroughReplay = 0
    var isTurnOfLongestReplay = false
    var flow = Flow.open
    /// The watchers that wait for the stream to become writable.
    var setAside = WatcherList()
    /// How many of its watchers are not synced.
    var laggingCount = 0
    /// Whether the client waits for a progress report.
    var progressRequested = false
    /// The revision that the store had shown when the client last asked for one. No report names less.
    var progressAskedAt: Int64 = 0
    /// The highest ``Watcher/firstReport`` of its watchers that may be ahead of the store, 0 for none; nil when it must
    /// be computed again.
    var furthestReport: Int64? = 0
    /// The response in fragments that is in progress.
    var unfinished: UnfinishedResponse?
    /// Responses to requests, which wait until the stream takes more.
    var held: [WatchDelivery] = []

    var isBlocked: Bool { flow != .open }
    /// Whether nothing new is sent: the client has much to read, or is in the middle of a response.
    var isHeld: Bool { isBlocked || unfinished != nil }

    mutating func noteReplay() { bytesThroughReplay = pendingBytes + backlogBytes }
}

/// A response in fragments, some of which are not sent yet. Nothing else goes to its stream before them: clients
/// recognise the fragments of a response only by their order.
struct UnfinishedResponse {
    /// The watcher's row.
    var watcher: Int32
    /// The revision whose changes it reports.
    var revision: Int64
    /// The number of the next change within the revision.
    var sub: Int64
    /// The revision in the header of all fragments.
    var headerRevision: Int64
    /// Of its next fragment from the disk, by a ``ColdRead``.
    var fetch: HistoryScan.Fetch?
}
