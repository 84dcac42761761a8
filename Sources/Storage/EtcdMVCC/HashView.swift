import EtcdBackend
import EtcdChecksum

/// The hashes of a ``StoreView``, joined from the checksums in its index. They read nothing of the file and pin none of its pages, so
/// they tell what was written, and leave damage to the file's own checksums.
package struct HashView: Sendable {
    /// A change as the hash needs it.
    private struct Record {
        var main: Int64
        var sub: UInt32
        /// Of its key and value in the file.
        var checksum: UInt32
        var count: UInt32
    }

    /// The index is in key order and the hash in revision order. So many changes are sorted at a time, which take 24 MiB.
    package static let usualBatch = 1 << 20
    /// Beyond so many walks through the index the batches grow instead, to a thirteenth of what it takes itself.
    private static let walks = 8
    /// Changes are counted in so many ranges of revisions, each of which is sorted by itself.
    private static let bins: Int64 = 1 << 16
    /// The keys or changes between two calls of `goesOn`.
    private static let chunk = 4_096

    let index: IndexSnapshot
    package let currentRevision: Int64
    package let compactedRevision: Int64
    package var batch = HashView.usualBatch

    /// The result of ``StoreView/hashByRevision(_:)``; nil once `goesOn`, which may throttle, has returned false.
    package func hash(at requested: Int64, while goesOn: () -> Bool = { true }) throws(StoreError) -> RevisionHash? {
        var (hash, keptAt) = try RevisionHash.begin(
            requested, index: index.reader, currentRevision: currentRevision, compactedRevision: compactedRevision)
        let revision = hash.revision
        guard revision > 0 else { return hash }
        func forEachChange(_ body: (KeyBytes, KeyState) -> Void) -> Bool {
            forEachKey(while: goesOn) { key, record in
                if let state = record.kept(at: keptAt), state.main <= compactedRevision { body(key, state) }
                guard record.current.main > compactedRevision else { return }
                record.forEachState { if $0.main > compactedRevision && $0.main <= revision { body(key, $0) } }
            }
        }
        // The revisions since the compaction are dense, and may be a tiny part of all.
        let base = max(0, compactedRevision)
        let (oldWidth, newWidth) = (base / Self.bins + 1, (revision - base) / Self.bins + 1)
        func bin(_ main: Int64) -> Int {
            Int(main <= base ? main / oldWidth : base / oldWidth + 1 + (main - base) / newWidth)
        }
        // First the counts, then where each bin begins in the order of all changes.
        var places = [Int](repeating: 0, count: bin(revision) + 2)
        guard forEachChange({ places[bin($1.main) + 1] += 1 }) else { return nil }
        for next in places.indices.dropFirst() { places[next] += places[next - 1] }
        let (starts, limit) = (places, max(batch, (places.last ?? 0) / Self.walks))
        var first = 0
        while first < starts.count - 1 {
            let offset = starts[first]
            let wanted = first..<(starts[(first + 1)...].firstIndex { $0 - offset >= limit } ?? starts.count - 1)
            var records = [Record](
                repeating: Record(main: 0, sub: 0, checksum: 0, count: 0), count: starts[wanted.upperBound] - offset)
            let isWhole = forEachChange { key, state in
                let bin = bin(state.main)
                guard wanted.contains(bin) else { return }
                records[places[bin] - offset] = Self.record(state, of: key)
                places[bin] += 1
            }
            guard isWhole else { return nil }
            for bin in wanted {
                let range = starts[bin] - offset..<starts[bin + 1] - offset
                records.withUnsafeMutableBufferPointer {
                    var part = UnsafeMutableBufferPointer(rebasing: $0[range])
                    part.sort { ($0.main, $0.sub) < ($1.main, $1.sub) }
                }
                for place in range {
                    guard place % Self.chunk != 0 || goesOn() else { return nil }
                    let record = records[place]
                    hash.add(at: record.main) { CRC32C.join($0, record.checksum, count: record.count) }
                }
            }
            first = wanted.upperBound
        }
        return hash
    }

    /// The same hash from the file, which that verifies. Each `chunk` of bytes is read from the `latest` view, since an old one would keep
    /// the pages that a compaction frees. Nil if a compaction has meanwhile taken changes that count.
    package func hashOfFile(at requested: Int64, chunk: Int = 2 << 20, latest: () -> StoreView) throws(StoreError)
        -> RevisionHash?
    {
        defer { withExtendedLifetime(index) {} }
        var isWhole = true
        let hash = try RevisionHash.compute(
            requested, index: index.reader, currentRevision: currentRevision, compactedRevision: compactedRevision,
            chunk: chunk
        ) {
            let view = latest()
            if view.compactedRevision != compactedRevision || view.currentRevision < currentRevision { isWhole = false }
            return view.backend
        }
        return isWhole ? hash : nil
    }

    /// The CRC-32C of the key-values that exist at `revision`, in key order. Nil if that cannot be read, or `goesOn` returns false.
    package func hash(ofKeysAt revision: Int64, while goesOn: () -> Bool) -> UInt32? {
        guard revision >= compactedRevision, revision <= currentRevision else { return nil }
        var crc: UInt32 = 0
        let isWhole = forEachKey(while: goesOn) { _, record in
            if let state = record.kept(at: revision) {
                crc = CRC32C.join(crc, state.checksum, count: UInt32(state.storedCount))
            }
        }
        return isWhole ? crc : nil
    }

    private func forEachKey(while goesOn: () -> Bool, _ body: (KeyBytes, KeyRecord) -> Void) -> Bool {
        defer { withExtendedLifetime(index) {} }
        var (visited, isWanted) = (0, true)
        index.reader.forEach(from: nil, to: nil) { key, record in
            body(key, record.pointee)
            if visited % Self.chunk == 0 { isWanted = goesOn() }
            visited += 1
            return isWanted
        }
        return isWanted
    }

    private static func record(_ state: KeyState, of key: KeyBytes) -> Record {
        var (checksum, count) = (state.checksum, UInt32(state.storedCount))
        if state.isTombstone {
            let stored = StoredKeyValue.encodeTombstone(key: key.bytes)
            (checksum, count) = (CRC32C.update(0, stored), UInt32(stored.count))
        }
        return state.revisionKey.withBytes {
            Record(
                main: state.main, sub: state.sub, checksum: CRC32C.join(CRC32C.update(0, $0), checksum, count: count),
                count: count + UInt32($0.count))
        }
    }
}
