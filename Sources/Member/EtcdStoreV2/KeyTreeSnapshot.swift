/// A snapshot of the store. It never changes, so its image, which is slow to encode if there are many keys, can be
/// encoded on another thread than the store's.
package struct KeyTreeSnapshot: Sendable {
    let root: Node
    let history: EventHistory
    let index: UInt64
    let statistics: StoreV2Statistics
    let watchers: Int
    /// The image, if it was made before.
    let image: [UInt8]?
}

extension KeyTree {
    /// The store as it is now.
    package var snapshot: KeyTreeSnapshot {
        KeyTreeSnapshot(
            root: root, history: history, index: index, statistics: statistics, watchers: watcherCount, image: image)
    }

    /// The store's image. It is made again only if the store has changed.
    package func encoded() -> [UInt8] {
        let made = snapshot.encoded()
        image = made
        return made
    }
}
