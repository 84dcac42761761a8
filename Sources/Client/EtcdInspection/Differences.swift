import EtcdClient

/// A key whose value or lease differs between two states.
package struct KeyChange: Hashable, Sendable {
    /// Nil if the key was added.
    package var old: Etcd.KeyValue?
    /// Nil if the key was deleted.
    package var new: Etcd.KeyValue?

    package init(old: Etcd.KeyValue?, new: Etcd.KeyValue?) { (self.old, self.new) = (old, new) }

    package var key: Etcd.Bytes { (new ?? old)?.key ?? Etcd.Bytes() }
    var size: Int { (old?.size ?? 0) + (new?.size ?? 0) }
}

/// Compares two states key by key, with one page of each in memory.
package struct ChangeReader<Old: PairSource, New: PairSource> {
    private struct Side<Source: PairSource> {
        var source: Source
        var page: ArraySlice<Etcd.KeyValue> = []
        var isAtEnd = false

        var needsPage: Bool { page.isEmpty && !isAtEnd }

        mutating func fill() async throws {
            let next = try await source.nextPage()
            (page, isAtEnd) = ((next ?? [])[...], next == nil)
        }
    }

    private var old: Side<Old>
    private var new: Side<New>

    package init(old: Old, new: New) { (self.old, self.new) = (Side(source: old), Side(source: new)) }

    /// The next change in key order; nil at the end.
    package mutating func next() async throws -> KeyChange? {
        while true {
            if old.needsPage { try await old.fill() }
            if new.needsPage { try await new.fill() }
            switch (old.page.first, new.page.first) {
            case (nil, nil): return nil
            case (let before?, let after?) where before.key == after.key:
                old.page.removeFirst()
                new.page.removeFirst()
                if before.value != after.value || before.lease != after.lease {
                    return KeyChange(old: before, new: after)
                }
            case (let before?, let after) where after.map({ before.key < $0.key }) ?? true:
                return KeyChange(old: old.page.removeFirst(), new: nil)
            default: return KeyChange(old: nil, new: new.page.removeFirst())
            }
        }
    }
}

extension Inspector {
    package struct Differences: Sendable {
        /// In key order.
        package var changes: [KeyChange] = []
        /// Where the next page begins; nil at the end.
        package var next: [UInt8]?
        /// The revision of the new state, for the next pages.
        package var revision: Int
    }

    /// A page of the differences between two revisions, in the keys that the user may read. A nil `new` is the current one.
    package func differences(
        under prefix: [UInt8], between old: Int, and new: Int? = nil, from: [UInt8]? = nil, limit: Int = 200
    ) async throws -> Differences {
        let all = try await readable(.prefix(prefix))
        let revision = try await revision(new, of: all)
        let ranges = all.starting(at: from ?? [])
        var reader = ChangeReader(old: PairReader(etcd, ranges, at: old), new: PairReader(etcd, ranges, at: revision))
        var (page, bytes) = (Differences(revision: revision), 0)
        while let change = try await reader.next() {
            guard page.changes.count < max(limit, 1), bytes < Self.pageBytes else {
                page.next = change.key.array
                break
            }
            page.changes.append(change)
            bytes += change.size
        }
        return page
    }

    /// `revision` if it names one, and otherwise the current one.
    package func revision(_ revision: Int?, of ranges: [Etcd.KeyRange]) async throws -> Int {
        if let revision, revision > 0 { return revision }
        return try await header(for: ranges.first ?? .all).revision
    }
}
