import EtcdWireFormat

/// What the store keeps of one key, in bytes of stored key-values.
package struct KeySizes {
    /// 0 if the key is deleted.
    package var liveBytes = 0
    /// The older versions and the deletions.
    package var olderCount = 0
    package var olderBytes = 0
}

extension RangeReader {
    func scanSizes(
        _ range: KeyRange, at requested: Int64, visit: (UnsafeRawBufferPointer, KeySizes) -> Bool
    ) throws(StoreError) {
        let revision = try revision(for: requested)
        if range.isEmpty { return }
        index.forEach(from: range.start, to: range.bound) { key, record in
            visit(key.bytes, sizes(record.pointee, keyLength: key.bytes.count, at: revision))
        }
    }

    /// What a compaction has yet to drop counts as gone, so that all members agree.
    private func sizes(_ record: KeyRecord, keyLength: Int, at revision: Int64) -> KeySizes {
        var sizes = KeySizes()
        var last: KeyState?
        func addOlder(_ state: KeyState) {
            sizes.olderCount += 1
            sizes.olderBytes += state.isTombstone ? WireSize.bytes(1, keyLength) : state.storedCount
        }
        record.forEachState { state in
            guard state.main <= revision else { return }
            defer { last = state }
            guard state.main > compactedRevision else { return }
            if let last, !last.isTombstone { addOlder(last) }
            if state.isTombstone { addOlder(state) }
        }
        if let last, !last.isTombstone { sizes.liveBytes = last.storedCount }
        return sizes
    }

    func lastChange(of key: UnsafeRawBufferPointer, through requested: Int64) throws(StoreError) -> Int64? {
        let revision = try revision(for: requested)
        guard let state = index.record(of: key)?.pointee.state(at: revision) else { return nil }
        return state.isTombstone && state.main <= compactedRevision ? nil : state.main
    }
}
