/// Identifies a watch stream. The server chooses it and does not reuse it while the stream is open.
package struct WatchStreamID: Hashable, Sendable {
    /// The server's number.
    package var rawValue: UInt64

    /// The stream with the server's number `rawValue`.
    package init(_ rawValue: UInt64) {
        self.rawValue = rawValue
    }
}
