/// Work for watchers, to be run on a thread that may wait for the disk.
package struct ColdRead: Sendable {
    enum Work {
        /// Makes the bodies of a stream's next responses.
        case events(WatchStreamID, ArraySlice<ColdEvents>)
        /// Brings the next fragment of a stream's response into the system's cache.
        case fragment(WatchStreamID, NextFragment)
        /// Brings the next step of a scan into the system's cache.
        case history(HistoryScan, any WatchHistory, bytes: Int)
    }

    let work: Work

    /// Whether ``run()`` has left work. It then goes behind the other reads, so that a few long ones cannot take all threads.
    package var isUnfinished: Bool { if case .events(_, let events) = work { !events.isEmpty } else { false } }

    package func run() -> ColdRead {
        // The step that follows reports what is wrong.
        switch work {
        case .events(let stream, let events): return ColdRead(work: .events(stream, ColdEvents.readGroup(of: events)))
        case .fragment(_, let fragment): _ = try? fragment.read(mayWait: true)
        case .history(let scan, let history, let bytes):
            _ = try? history.changes(from: scan.cursor, through: history.currentRevision, byteLimit: bytes) { _, _, _ in
            }
        }
        return self
    }
}
