import EtcdStoreV2
import Synchronization

/// A v2 store event on its way to all its watchers; its text is encoded once.
package final class StoreV2Change: Sendable {
    package let event: StoreV2Event
    private let text = Mutex<[UInt8]?>(nil)

    init(_ event: StoreV2Event) {
        self.event = event
    }

    /// The line that reports the event; `now` is in nanoseconds since 1970. Any thread.
    package func line(now: Int64) -> [UInt8] {
        text.withLock { text in
            if let text { return text }
            let made = KeysText.body(event, trimming: KeyTree.keysPath, now: now)
            text = made
            return made
        }
    }
}
