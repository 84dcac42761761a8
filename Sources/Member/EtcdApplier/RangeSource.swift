import EtcdAPI
import EtcdMVCC

/// What a range can be read from: a view of the store at one revision, or a write transaction that is in progress.
protocol RangeSource {
    func range(
        key: [UInt8], end: [UInt8]?, revision: Int64, limit: Int, countOnly: Bool, visit: (RawKeyValue) -> Void
    ) throws(StoreError) -> (count: Int, revision: Int64)

    func scan(
        from key: [UInt8], to end: [UInt8], revision: Int64, visit: (RawKeyValue) -> Bool
    ) throws(StoreError)

    func keys(
        key: [UInt8], end: [UInt8]?, revision: Int64, limit: Int, visit: (RawKeyValue) -> Void
    ) throws(StoreError) -> Int

    /// From the index alone.
    func revisions(of key: [UInt8]) -> KeyRevisions

    /// The newest revision that a read sees.
    var visibleRevision: Int64 { get }
    /// The revision up to which history is gone, or -1.
    var compactedRevision: Int64 { get }
}

extension RangeSource {
    /// Visits the pairs that the response is made of, and returns how many the whole range has.
    @inline(__always)
    func read(_ request: RangeRequest, visit: (RawKeyValue) -> Void) throws(StoreError) -> Int {
        let (key, end, revision, limit) = (request.key, request.end, request.revision, request.readLimit)
        if request.omitsValues && !request.countOnly {
            return try keys(key: key, end: end, revision: revision, limit: limit, visit: visit)
        }
        return try range(
            key: key, end: end, revision: revision, limit: limit, countOnly: request.countOnly, visit: visit
        ).count
    }
}

extension StoreView: RangeSource {
    var visibleRevision: Int64 { currentRevision }
}

extension Store: RangeSource {}

/// The store as entries read it. A read error stops the member.
struct ApplyingStore: RangeSource {
    let applier: Applier

    var visibleRevision: Int64 { applier.store.visibleRevision }
    var compactedRevision: Int64 { applier.store.compactedRevision }

    func revisions(of key: [UInt8]) -> KeyRevisions { applier.store.revisions(of: key) }

    func range(
        key: [UInt8], end: [UInt8]?, revision: Int64, limit: Int, countOnly: Bool, visit: (RawKeyValue) -> Void
    ) throws(StoreError) -> (count: Int, revision: Int64) {
        do throws(StoreError) {
            return try applier.store.range(
                key: key, end: end, revision: revision, limit: limit, countOnly: countOnly, visit: visit)
        } catch {
            applier.noteOwn(error)
            throw error
        }
    }

    func keys(
        key: [UInt8], end: [UInt8]?, revision: Int64, limit: Int, visit: (RawKeyValue) -> Void
    ) throws(StoreError) -> Int {
        do throws(StoreError) {
            return try applier.store.keys(key: key, end: end, revision: revision, limit: limit, visit: visit)
        } catch {
            applier.noteOwn(error)
            throw error
        }
    }

    func scan(
        from key: [UInt8], to end: [UInt8], revision: Int64, visit: (RawKeyValue) -> Bool
    ) throws(StoreError) {
        do throws(StoreError) {
            try applier.store.scan(from: key, to: end, revision: revision, visit: visit)
        } catch {
            applier.noteOwn(error)
            throw error
        }
    }
}
