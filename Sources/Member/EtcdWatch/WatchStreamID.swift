/// Identifies a watch stream. The server chooses it and does not reuse it while the stream is open.
public struct WatchStreamID: Hashable, Sendable {
    /// The server's number.
    public var rawValue: UInt64

    /// The stream with the server's number `rawValue`.
    public init(_ rawValue: UInt64) {
        self.rawValue = rawValue
    }
}
