/// The bounds of a ``ResponseCache``.
package struct CacheLimits: Sendable {
    /// For how many milliseconds after its start readers wait for a refresh: a round trip between continents.
    package static let wait: Int64 = 250
    /// A reader waits for at most this part of its time, which leaves the rest for the way back.
    static let deadlinePart: Int64 = 4
    /// In the long run, a client waits for at most this part of the time.
    package static let waitingPart: Int64 = 10
    /// The bytes of events that a watch may bring beyond the size of its response: a burst of small changes.
    package static let loan = 16 << 10
    /// The longest key and range end of a cached read. They are sent on the watch stream that all reads share.
    static let keyBytes = 4 << 10

    /// So many responses stay, as in etcd's proxy. The cache grows to twice that before it evicts.
    package var responses = 2_048
    /// The bytes of all responses; their refreshes may take as much again. etcd's proxy has no such limit.
    package var bytes: Int

    package init(processMemory: Int) { bytes = processMemory / 8 }
}
