import EtcdMVCC
import EtcdWatch

/// A view of the store as the watchers read history from it.
struct StoreHistory: WatchHistory {
    let view: StoreView
    /// Called for each single read.
    let countRead: @Sendable () -> Void

    var currentRevision: Int64 { view.currentRevision }
    var compactedRevision: Int64 { view.compactedRevision }
    var fileSize: Int { view.fileSize }

    func changes(
        from: Int64, through: Int64, byteLimit: Int,
        visit: (_ isDelete: Bool, _ revision: Int64, _ keyValue: UnsafeRawBufferPointer) throws -> Void
    ) throws -> Int64 {
        var failure: (any Error)?
        let next = try view.changes(from: from, through: through, byteLimit: byteLimit) { change in
            guard failure == nil else { return }
            do {
                try visit(change.isDelete, change.revision.main, change.encoded)
            } catch {
                failure = error
            }
        }
        if let failure { throw failure }
        return next
    }

    func changes(
        of revision: Int64, from sub: Int64,
        visit: (_ isDelete: Bool, _ keyValue: UnsafeRawBufferPointer) throws -> Bool
    ) throws {
        var failure: (any Error)?
        try view.changes(of: revision, from: sub) { change in
            do {
                return try visit(change.isDelete, change.encoded)
            } catch {
                failure = error
                return false
            }
        }
        if let failure { throw failure }
    }

    func isCached(from revision: Int64) -> Bool { view.isHistoryCached(from: revision) }

    func coldCount(before change: WatchChange) -> Int? { view.coldCount(of: change.key, at: change.revision - 1) }

    func fetchPrevious(of changes: ArraySlice<WatchChange>) { view.fetch(changes.map { ($0.key, $0.revision - 1) }) }

    func previous(of key: [UInt8], before revision: Int64) -> [UInt8]? {
        guard revision > 1 else { return nil }
        countRead()
        var found: [UInt8]?
        let result = try? view.range(key: key, end: nil, revision: revision - 1) { found = [UInt8]($0.encoded) }
        return result == nil ? nil : found
    }
}

extension WatchChange {
    init(_ change: Change) {
        self.init(
            isDelete: change.isDelete, isCreate: change.createRevision == change.revision.main, key: change.key,
            encodedKeyValue: change.encodedKeyValue, revision: change.revision.main, sub: change.revision.sub)
    }
}
