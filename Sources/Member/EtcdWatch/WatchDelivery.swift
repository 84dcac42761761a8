/// An encoded `WatchResponse` for a stream.
package struct WatchDelivery: Sendable {
    /// What a response is, as far as that decides how it is made again after its stream has lost it.
    enum Content {
        /// A watch was created or refused.
        case answer
        case cancellation
        case progress(wasRequested: Bool)
        /// All of a watcher's events from this revision up to some later one.
        case events(from: Int64)
        /// The beginning of such events.
        case firstFragment(from: Int64)
        /// Their continuation from this place.
        case laterFragment(UnfinishedResponse)
    }

    /// Where it goes.
    package var stream: WatchStreamID
    /// The watcher that it is for, -1 when it is for none or for all of the stream.
    package var watchID: Int64
    /// The number of events in it.
    package var eventCount: Int
    /// The response's bytes up to its events.
    package var head: [UInt8]
    /// The response's events; one array shared by all watchers that were sent the same ones.
    package var body: [UInt8]

    var content = Content.answer
    /// The events that ``ColdRead`` has yet to make the body of, and no less than the length of that.
    var cold: ColdEvents?
    var coldBytes = 0

    /// Whether it has events, and is no fragment.
    var hasWholeEvents: Bool { if case .events = content { true } else { false } }

    /// The length of the encoded response.
    package var byteCount: Int { head.count + body.count }
    /// What it counts against its stream's limit, and is reported as written.
    package var charge: Int { head.count + (coldBytes > 0 ? coldBytes : body.count) }

    /// The encoded response as one array.
    package var bytes: [UInt8] { head + body }
}
