import EtcdAPI
import EtcdLease
import EtcdMVCC

/// Revokes a lease: its keys are deleted with it in one revision, in byte order.
struct LeaseRevokeSteps: SteppedRequest {
    private enum Stage {
        case beginning
        /// The keys are being sorted.
        case sorting(AnyIterator<[UInt8]>)
        case deleting
        case done
    }

    private let lease: Int64
    private var stage = Stage.beginning
    private var keys = KeyQueue()

    init(_ request: Etcdserverpb_LeaseRevokeRequest) {
        lease = request.id
    }

    mutating func step(_ applier: Applier, _ budget: inout Int) throws(EtcdError) -> ResponseLayout? {
        if case .beginning = stage { try begin(applier) }
        if case .sorting(let unsorted) = stage {
            guard sort(unsorted, &budget) else { return nil }
            stage = keys.count > 0 ? .deleting : .done
            if keys.count > 0 { applier.beginTransaction(keys: keys.count, budget: budget) }
        }
        if case .deleting = stage {
            let isDone = try applier.withinTransaction(&budget) { (budget) throws(EtcdError) in
                delete(applier, &budget)
            }
            guard isDone else { return nil }
            applier.endTransaction(leasesAreMoved: true)
        }
        applier.lessor.end(id: lease)
        var response = Etcdserverpb_LeaseRevokeResponse()
        response.header = Etcdserverpb_ResponseHeader(applier.header())
        return .bytes(try applier.encode(response))
    }

    private mutating func begin(_ applier: Applier) throws(EtcdError) {
        let keys: LeasedKeys
        do throws(LeaseError) {
            keys = try applier.lessor.keys(of: lease)
        } catch {
            throw EtcdError(error)
        }
        applier.counts.leasesRevoked += 1
        let before = applier.counts
        applier.counts.deletes += keys.count
        applier.counts.endTransaction(from: before)
        stage = .sorting(keys.makeIterator())
    }

    /// Takes as many keys as the budget allows, and returns whether those were all.
    private mutating func sort(_ unsorted: AnyIterator<[UInt8]>, _ budget: inout Int) -> Bool {
        var run: [[UInt8]] = []
        while budget > 0, let key = unsorted.next() {
            run.append(key)
            budget -= 1
        }
        keys.add(run)
        return budget > 0
    }

    private mutating func delete(_ applier: Applier, _ budget: inout Int) -> Bool {
        while budget > 0 {
            guard let key = keys.next() else { return true }
            applier.store.delete(key: key, attachedTo: lease)
            // Detached one by one, too: releasing a million keys at once takes a second.
            applier.lessor.detach(key: key, from: lease)
            budget -= 1
        }
        return false
    }
}
