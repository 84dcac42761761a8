import EtcdChecksum
import EtcdInvariants

/// Every key with the revisions of its changes: a B-tree in memory whose published versions stay unchanged while the
/// owner goes on writing.
final class KeyIndex {
    private let memory: IndexMemory
    private var changed = true
    private var latest: IndexSnapshot?
    /// The path to a leaf: inner nodes of the current epoch, and the child taken in each.
    private var path: [(node: IndexNode, child: Int)] = []

    /// The index in `memory`; an empty one by default.
    init(_ memory: IndexMemory = IndexMemory()) {
        self.memory = memory
    }

    /// Reads the version being written.
    var reader: IndexReader { IndexReader(root: memory.root) }

    /// The allocations that only earlier versions need, see ``IndexMemory``.
    var pinnedCount: Int { memory.pinnedCount }

    /// The current version. Later changes do not show in it.
    func snapshot() -> IndexSnapshot {
        if let latest, !changed { return latest }
        let snapshot = IndexSnapshot(memory)
        latest = snapshot
        changed = false
        return snapshot
    }

    // MARK: Changes

    /// What a change found and made.
    struct Outcome {
        var state: KeyState
        /// The previous state, even if it was a tombstone.
        var previous: KeyState?
        /// The key's record until the next change.
        fileprivate var record: UnsafeMutablePointer<KeyRecord>
    }

    /// Records the length and the checksum of the stored key-value for the last change.
    func noteStored(_ bytes: [UInt8], of outcome: Outcome) {
        outcome.record.pointee.current.storedCount = bytes.count
        outcome.record.pointee.current.checksum = CRC32C.update(0, bytes)
    }

    /// Records that `key` was set.
    func put(_ key: UnsafeRawBufferPointer, main: Int64, sub: Int64, isLeased: Bool) -> Outcome {
        let flags = isLeased ? KeyState.leasedFlag : 0
        let leaf = descend(to: key)
        let (index, found) = leaf.search(key)
        guard found else {
            let state = KeyState(main: main, sub: sub, created: main, version: 1, flags: flags)
            let record = insert(key, KeyRecord(state), into: leaf, at: index)
            return Outcome(state: state, previous: nil, record: record)
        }
        let record = leaf.records + index
        let previous = record.pointee.current
        let state: KeyState
        if previous.isTombstone {
            state = KeyState(main: main, sub: sub, created: main, version: 1, flags: flags)
        } else {
            state = KeyState(
                main: main, sub: sub, created: previous.created, version: previous.version &+ 1, flags: flags)
        }
        note(live: previous.isTombstone ? 1 : 0, at: main)
        record.pointee.append(state)
        return Outcome(state: state, previous: previous, record: record)
    }

    /// Records that the keys in `start..<end` were deleted, at most `limit` of them; without an end the range goes to
    /// the last key. Returns the key to continue with, or nil when none is left. The first change has the number `sub`.
    /// `deleted` gets each key with its previous state, in order.
    func tombstones(
        from start: UnsafeRawBufferPointer, to end: UnsafeRawBufferPointer?, main: Int64, sub: Int64, limit: Int,
        deleted: (KeyBytes, KeyState) -> Void
    ) -> KeyBytes? {
        var sub = sub
        var left = limit
        var next = start
        while let first = reader.firstLive(from: next, to: end) {
            if left == 0 { return first }
            // The path to a leaf is walked once for all of its keys.
            let leaf = descend(to: first.bytes)
            let bound = end.map { leaf.search($0).index } ?? leaf.count
            var index = leaf.search(first.bytes).index
            let before = sub
            while index < bound && left > 0 {
                let key = leaf.keys[index]
                let record = leaf.records + index
                let previous = record.pointee.current
                next = key.bytes
                index += 1
                if previous.isTombstone { continue }
                record.pointee.append(KeyState(tombstoneOf: previous, main: main, sub: sub))
                deleted(key, previous)
                sub += 1
                left -= 1
            }
            note(live: Int(before - sub), at: main)
        }
        return nil
    }

    /// Records that `key`, which must be known, was deleted, and returns its previous state. When it was deleted
    /// already, records nothing and returns nil.
    func tombstone(_ key: UnsafeRawBufferPointer, main: Int64, sub: Int64) -> KeyState? {
        let leaf = descend(to: key)
        let (index, found) = leaf.search(key)
        invariant(found, "only a known key is deleted")
        let record = leaf.records + index
        let previous = record.pointee.current
        if previous.isTombstone { return nil }
        record.pointee.append(KeyState(tombstoneOf: previous, main: main, sub: sub))
        note(live: -1, at: main)
        return previous
    }

    /// Adds a state read from disk. A put brings its creation and version along, which stay right when the file lacks states
    /// between two that it has. A tombstone without an earlier put is kept, so that the next compaction removes it.
    func restore(_ key: UnsafeRawBufferPointer, _ state: KeyState) {
        let leaf = descend(to: key)
        let (index, found) = leaf.search(key)
        guard found else {
            insert(key, KeyRecord(state), into: leaf, at: index)
            return
        }
        let record = leaf.records + index
        let previous = record.pointee.current
        var next = state
        if state.isTombstone && !previous.isTombstone {
            next.created = previous.created
            next.version = previous.version &+ 1
        }
        record.pointee.append(next)
        note(live: (next.isTombstone ? 0 : 1) - (previous.isTombstone ? 0 : 1), at: next.main)
    }

    // MARK: Compaction

    /// Drops up to `limit` states of `key` that no reader at or above the revision needs, and calls `dropped` with each,
    /// the oldest first. Returns whether that was all.
    func compact(_ key: UnsafeRawBufferPointer, at revision: Int64, limit: Int, dropped: (KeyState) -> Void) -> Bool {
        guard let record = reader.record(of: key) else { return true }
        let count = record.pointee.garbageCount(at: revision)
        if count == 0 { return true }
        if limit == 0 { return false }
        let taken = min(count, limit)
        let removesKey = taken > record.pointee.historyCount
        for index in 0..<min(taken, record.pointee.historyCount) { dropped(record.pointee.older(index)) }
        if removesKey {
            dropped(record.pointee.current)
            remove(key)
        } else {
            let leaf = descend(to: key)
            let memory = memory
            (leaf.records + leaf.search(key).index).pointee.dropOldest(taken) { memory.retire($0) }
        }
        return taken == count
    }

    // MARK: The tree

    /// Makes the nodes from the root to the leaf of `key` changeable and returns the leaf. Full inner nodes on the way are
    /// split, so that a new child always fits above the leaf.
    private func descend(to key: UnsafeRawBufferPointer) -> IndexNode {
        changed = true
        path.removeAll(keepingCapacity: true)
        var node = memory.writable(memory.root)
        memory.root = node
        if !node.isLeaf && node.count == IndexNode.innerCapacity {
            node = growRoot()
        }
        while !node.isLeaf {
            var index = node.childIndex(key)
            var child = memory.writable(node.children[index])
            node.children[index] = child
            if !child.isLeaf && child.count == IndexNode.innerCapacity {
                split(child, childAt: index, of: node, for: key)
                index = node.childIndex(key)
                child = node.children[index]
            }
            path.append((node, index))
            node = child
        }
        return node
    }

    @discardableResult
    private func insert(
        _ key: UnsafeRawBufferPointer, _ record: KeyRecord, into leaf: IndexNode, at index: Int
    ) -> UnsafeMutablePointer<KeyRecord> {
        var target = leaf
        var position = index
        if leaf.count == IndexNode.leafCapacity {
            if path.isEmpty { path.append((growRoot(), 0)) }
            let last = path.count - 1
            let parent = path[last].node
            split(leaf, childAt: path[last].child, of: parent, for: key)
            path[last].child = parent.childIndex(key)
            target = parent.children[path[last].child]
            position = target.search(key).index
        }
        target.insert(KeyBytes(copying: key), record, at: position)
        note(live: record.current.isTombstone ? 0 : 1, at: record.current.main)
        return target.records + position
    }

    /// Puts a new root above the current one.
    private func growRoot() -> IndexNode {
        let root = memory.makeNode(isLeaf: false)
        root.insert(memory.root, separator: nil, at: 0)
        memory.root = root
        return root
    }

    /// Splits a full child in two. When the key sorts after all others, as when keys are loaded in order, the left part
    /// stays nearly full.
    private func split(
        _ child: IndexNode, childAt index: Int, of parent: IndexNode, for key: UnsafeRawBufferPointer
    ) {
        let count = child.count
        let isAppend = child.search(key).index == count
        let middle = isAppend ? count - 1 : count / 2
        let right = memory.makeNode(isLeaf: child.isLeaf)
        // A leaf's key is copied to be the separator; an inner node's separator moves up.
        let separator = child.isLeaf ? KeyBytes(copying: child.keys[middle].bytes) : child.keys[middle]
        child.moveItems(from: middle, to: right)
        child.refreshHints()
        right.refreshHints()
        parent.liveCounts[index] = child.live
        parent.insert(right, separator: separator, at: index + 1)
    }

    /// Removes a key entirely.
    private func remove(_ key: UnsafeRawBufferPointer) {
        let leaf = descend(to: key)
        let (index, found) = leaf.search(key)
        invariant(found, "only a known key is removed")
        let record = leaf.records[index]
        if !record.current.isTombstone { for (node, child) in path { node.liveCounts[child] -= 1 } }
        let memory = memory
        record.releaseHistory { memory.retire($0) }
        memory.retire(leaf.keys[index])
        leaf.remove(at: index)
        for (parent, child) in path.reversed() { tidy(child, of: parent) }
        while !memory.root.isLeaf && memory.root.count <= 1 {
            let old = memory.root
            memory.root = old.count == 1 ? old.children[0] : memory.makeNode(isLeaf: true)
            memory.retire(old)
        }
    }

    /// Removes an empty child of `parent`, or merges a sparse one with a neighbour.
    private func tidy(_ index: Int, of parent: IndexNode) {
        let child = parent.children[index]
        if child.count == 0 {
            if index > 0 { memory.retire(parent.keys[index]) }
            if index == 0 && parent.count > 1 { memory.retire(parent.keys[1]) }
            parent.remove(at: index)
            memory.retire(child)
            return
        }
        guard IndexNode.isSparse(child.count, child.capacity), parent.count > 1 else { return }
        let left = index > 0 ? index - 1 : index
        let first = parent.children[left]
        let second = parent.children[left + 1]
        guard IndexNode.fitsMerged(first.count + second.count, child.capacity) else { return }
        let into = memory.writable(first)
        let from = memory.writable(second)
        parent.children[left] = into
        let joint = into.count
        let separator = parent.keys[left + 1]
        from.moveItems(from: 0, to: into)
        if into.isLeaf {
            memory.retire(separator)
        } else {
            into.keys[joint] = separator
        }
        into.refreshHints()
        parent.liveCounts[left] += parent.liveCounts[left + 1]
        parent.newestRevisions[left] = max(parent.newestRevisions[left], parent.newestRevisions[left + 1])
        parent.remove(at: left + 1)
        memory.retire(from)
    }

    /// Updates the path to a leaf after its number of live keys changed by `change`. The revision is not below any
    /// earlier one.
    private func note(live change: Int, at revision: Int64) {
        for (node, child) in path {
            node.liveCounts[child] += change
            node.newestRevisions[child] = revision
        }
    }
}

extension KeyRecord {
    /// The number of states, from the oldest on, that no reader at or above the revision needs: all before the newest
    /// one at or below it, and that one too when it is a tombstone of an earlier revision. A tombstone of exactly this
    /// revision stays, so that a watcher that starts there sees the deletion, as in etcd from 3.6, 3.5.16 and 3.4.34
    /// on.
    func garbageCount(at revision: Int64) -> Int {
        if current.main <= revision {
            return current.isTombstone && current.main < revision ? historyCount + 1 : historyCount
        }
        // The number of older states at or below the revision, by binary search.
        var low = 0
        var high = historyCount
        while low < high {
            let middle = (low + high) / 2
            if older(middle).main <= revision { low = middle + 1 } else { high = middle }
        }
        guard low > 0 else { return 0 }
        let kept = older(low - 1)
        return kept.isTombstone && kept.main < revision ? low : low - 1
    }

    /// The newest state at or below the revision when it is not a tombstone: what etcd's hash keeps of the key.
    func kept(at revision: Int64) -> KeyState? {
        guard let state = state(at: revision), !state.isTombstone else { return nil }
        return state
    }
}
