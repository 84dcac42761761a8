/// Work for watchers, to be run on a thread that may wait for the disk.
package struct ColdRead: Sendable {
    enum Work {
        /// Makes the bodies of a stream's next responses.
        case events(WatchStreamID, [ColdEvents])
        /// Brings the next fragment of a stream's response into the system's cache.
        case fragment(WatchStreamID, NextFragment)
        /// Brings the next step of a scan into the system's cache.
        case history(HistoryScan, any WatchHistory, bytes: Int)
    }

    let work: Work

    package func run() -> ColdRead {
        // The step that follows reports what is wrong.
        switch work {
        case .events(_, let events): ColdEvents.read(events)
        case .fragment(_, let fragment): _ = try? fragment.read(mayWait: true)
        case .history(let scan, let history, let bytes):
            _ = try? history.changes(from: scan.cursor, through: history.currentRevision, byteLimit: bytes) { _, _, _ in
            }
        }
        return self
    }
}
