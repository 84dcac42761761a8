import EtcdAPI
import EtcdDisk
import EtcdMVCC
import EtcdRaftMessages
import EtcdWireFormat
import TestSupport
import Testing

@testable import EtcdApplier

/// An update that is read in place is checked, logged and applied exactly as the transaction that it is.
@Suite struct UpdateTests {
    private static let lease: Int64 = 7

    /// Mostly an update; otherwise a transaction that differs from one in some detail.
    private func transaction(_ random: inout SplitMix64, revision: Int64) -> TxnRequest {
        func pick<Value>(_ values: Value...) -> Value { values[Int.random(in: 0..<values.count, using: &random)] }
        func rarely() -> Bool { Int.random(in: 0..<16, using: &random) == 0 }
        func key() -> [UInt8] { rarely() ? [] : [pick(97, 98, 99)] }
        let number = pick(0, 1, 2, revision - 1, revision)
        var compare = Compare(
            key: key(), target: pick(.modRevision, .modRevision, .createRevision, .version),
            result: pick(.equal, .notEqual, .greater, .less, .unrecognized(9)),
            operand: pick(.modRevision(number), .modRevision(number), .createRevision(number), .version(number), .none))
        if rarely() { compare.target = pick(.value, .lease, .unrecognized(9)) }
        if rarely() { compare.rangeEnd = [0] }
        var put = PutRequest(
            key: key(), value: [UInt8](repeating: 1, count: pick(0, 3, 200)), lease: pick(0, 0, 0, Self.lease, 8))
        (put.prevKV, put.ignoreValue, put.ignoreLease) = (rarely(), rarely(), rarely())
        var range = RangeRequest(key: key(), rangeEnd: rarely() ? [0] : [])
        if rarely() { range.revision = revision + 1 }
        if rarely() { range.sortOrder = .unrecognized(9) }
        var request = TxnRequest(compare: [compare], success: [.put(put)], failure: pick([], [.range(range)]))
        if rarely() { request.success = [.deleteRange(DeleteRangeRequest(key: key()))] }
        if rarely() { request.compare.append(Compare(key: key())) }
        if rarely() { request.failure.append(.put(put)) }
        return request
    }

    private func encoded(_ request: some LogRequest) -> [UInt8] {
        var writer = WireWriter()
        request.encode(into: &writer)
        #expect(writer.bytes.count == request.encodedSize)
        return writer.bytes
    }

    private func refusal(_ check: () throws -> Void) -> EtcdError? {
        do { try check() } catch { return error as? EtcdError }
        return nil
    }

    @Test func whateverBytesAreTakenForAnUpdateAreLoggedAndCheckedAlike() throws {
        var random = SplitMix64(seed: 1)
        var updates = 0
        for round in 0..<6_000 {
            var bytes = encoded(transaction(&random, revision: 5))
            for _ in 0..<round % 3 {
                let place = Int.random(in: 0..<min(40, bytes.count), using: &random)
                bytes[round % 2 == 0 ? place : bytes.count - 1 - place] = UInt8.random(in: 0...40, using: &random)
            }
            try bytes.withUnsafeBytes { bytes in
                guard let update = UpdateRequestView(bytes) else { return }
                updates += 1
                let request = try TxnRequest(decoding: bytes)
                #expect(encoded(update) == encoded(request))
                #expect(
                    RequestCost.txn(request)
                        == RequestCost.put(key: update.put.key.count, value: update.put.value.count))
                for limit in 0...1 {
                    let expected = refusal { try RequestCheck.check(request, limit: limit) }
                    #expect(refusal { try RequestCheck.check(update, limit: limit) } == expected)
                }
            }
        }
        #expect(updates > 1_000)
    }

    /// Applies a request, and tells all that can be seen of it.
    private func apply(_ kind: RaftRequestView.Kind, _ request: [UInt8], to applier: Applier) -> String {
        var writer = WireWriter()
        request.withUnsafeBytes {
            RaftRequestView.encode(kind, request: $0, header: RaftRequestHeader(id: 1), into: &writer)
        }
        let entry = Entry(term: 2, index: applier.backend.consistentIndex + 1, type: .normal, data: writer.bytes)
        let reply = applier.apply(entry, now: 0)?.reply
        let leased = try? applier.lessor.timeToLive(id: Self.lease, now: 0, keys: true).keys
        return "\(reply as Any) \(applier.takeCounts()) \(applier.takeCommits()) \(leased as Any)"
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>)
    func bothWaysLeadToTheSame(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let disks = [MemoryDisk(), MemoryDisk()]
        for disk in disks { try disk.createDirectory("d") }
        var appliers = try disks.map(Transcript.open)
        var grant = Etcdserverpb_LeaseGrantRequest()
        (grant.id, grant.ttl) = (Self.lease, 10)
        for applier in appliers { _ = apply(.leaseGrant, try grant.serializedBytes(), to: applier) }
        for round in 1...400 {
            let request = transaction(&random, revision: appliers[0].store.currentRevision)
            if refusal({ try RequestCheck.check(request, limit: 3) }) == nil {
                // With an unknown field it is no update.
                let bytes = encoded(request)
                #expect(apply(.txn, bytes, to: appliers[0]) == apply(.txn, bytes + [9 << 3, 1], to: appliers[1]))
            }
            guard round % 100 == 0 else { continue }
            // The index is then made from a compacted file.
            for applier in appliers {
                try applier.store.compact(at: applier.store.currentRevision)
                while applier.store.compactionStep(limit: 100) {}
                try applier.backend.commitNow()
                applier.backend.close()
            }
            appliers = try disks.map(Transcript.open)
        }
        #expect(appliers[0].store.currentRevision > 50)
    }
}
