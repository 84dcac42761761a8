import EtcdMVCC
import EtcdWatch
import Synchronization

/// A view of the store as the watchers read history from it.
struct StoreHistory: WatchHistory {
    /// Why a read has failed, on whichever thread.
    final class Failure: Sendable {
        private let error = Mutex<(any Error)?>(nil)

        func note(_ new: any Error) { error.withLock { $0 = new } }
        func take() -> (any Error)? { error.withLock { $0.take() } }
    }

    let view: StoreView
    /// Told of a previous pair that cannot be read. No event that was made without it may be sent.
    let unreadable: Failure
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
        do throws(StoreError) {
            _ = try view.range(key: key, end: nil, revision: revision - 1) { found = [UInt8]($0.encoded) }
        } catch {
            if case .compacted = error { return nil }
            unreadable.note(error)
        }
        return found
    }
}

extension WatchChange {
    init(_ change: Change) {
        self.init(
            isDelete: change.isDelete, isCreate: change.createRevision == change.revision.main, key: change.key,
            encodedKeyValue: change.encodedKeyValue, revision: change.revision.main, sub: change.revision.sub)
    }
}
