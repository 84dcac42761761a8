import EtcdClient
import EtcdUsage

extension Inspector {
    package struct Version: Hashable, Sendable {
        package var revision: Int
        /// Nil if the key was deleted at this revision.
        package var pair: Etcd.KeyValue?
    }

    package struct History: Sendable {
        /// Newest first.
        package var versions: [Version] = []
        /// The revision through which the next page goes; nil at the end. That page may turn out to be empty.
        package var next: Int?
        /// At the end: older versions, if there were any, were dropped by the compaction at this revision.
        package var compactRevision: Int?
        /// The member may not have sent all deletions, so versions may be missing in this page or after it.
        package var isUncertain = false
    }

    private struct Deletions {
        /// Nil until the history has been replayed.
        var revisions: [Int]?
        var isUncertain = false
    }

    /// A page of a key's versions and deletions, also those before it was last created. A compaction meanwhile only ends the
    /// history earlier.
    package func history(of key: [UInt8], through revision: Int? = nil, limit: Int = 20) async throws -> History {
        var (history, bytes) = (History(), 0)
        var cursor = try await self.revision(revision, of: [.key(key)])
        var deletions = Deletions()
        do {
            while true {
                guard history.versions.count < max(limit, 1), bytes < Self.pageBytes else {
                    history.next = cursor
                    return history
                }
                var read = Etcd.Read(.key(key))
                read.revision = cursor
                let pair = try await etcd.read(read).first
                var found = pair?.modRevision
                if pair == nil { found = try await deletion(of: key, through: cursor, keeping: limit, &deletions) }
                history.isUncertain = deletions.isUncertain
                guard let found, (2...max(cursor, 2)).contains(found) else { break }
                history.versions.append(Version(revision: found, pair: pair))
                bytes += pair?.size ?? 0
                cursor = found - 1
            }
        } catch EtcdError.compacted {}
        let compacted: Int
        if let response = try await ask(.lastChange, InspectionRequest(key: key)) {
            compacted = try LastChange(decoding: response).compactRevision
        } else {
            compacted = try await compactRevision(for: .key(key))
        }
        history.compactRevision = compacted > 1 ? compacted : nil
        return history
    }

    /// When a key that does not exist at `revision` was last deleted. One replay finds the deletions for a whole page.
    private func deletion(
        of key: [UInt8], through revision: Int, keeping count: Int, _ known: inout Deletions
    ) async throws -> Int? {
        if known.revisions == nil {
            if let response = try await ask(.lastChange, InspectionRequest(key: key, revision: revision)) {
                return try LastChange(decoding: response).revision
            }
            var found: ArraySlice<Int> = []
            let compacted = try await compactRevision(for: .key(key))
            do {
                known.isUncertain = try await !replay(.key(key), after: compacted, through: revision, previous: false) {
                    if $0.kind == .deleted { found.append($0.revision) }
                    if found.count > max(count, 1) { found.removeFirst() }
                }
            } catch EtcdError.compacted {
                // The compaction that ended the replay may have left deletions.
                known.isUncertain = true
            }
            known.revisions = Array(found)
        }
        return known.revisions?.last { $0 <= revision }
    }
}
