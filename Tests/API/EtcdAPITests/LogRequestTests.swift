import EtcdAPI
import EtcdWireFormat
import Foundation
import SwiftProtobuf
import TestSupport
import Testing

/// A client may write a request in many ways. What goes into the log is written in one, which is etcd's.
@Suite struct LogRequestTests {
    private static let rounds = 200

    /// Another way to write `message`: fields in any order, those that are missing with their zero, some twice with another
    /// value before, some that nobody knows. `fields` are those of the message, all of them single.
    private func rewritten(
        _ message: [UInt8], fields: [WireTag], _ random: inout SplitMix64
    ) throws -> [UInt8] {
        var values: [Int: [UInt8]] = [:]
        try message.borrowed { bytes in
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                var writer = WireWriter()
                if tag.type == .varint {
                    writer.alwaysVarint(tag.field, try reader.varint(tag))
                } else {
                    writer.alwaysBytes(tag.field, try reader.bytes(tag))
                }
                values[tag.field] = writer.bytes
            }
        }
        var pieces: [[UInt8]] = []
        for tag in fields {
            var zero = WireWriter()
            if tag.type == .varint { zero.alwaysVarint(tag.field, 0) } else { zero.alwaysBytes(tag.field, []) }
            var piece: [UInt8] = []
            if random.chance(1, in: 4) {
                var earlier = WireWriter()
                if tag.type == .varint {
                    earlier.alwaysVarint(tag.field, 1)
                } else {
                    earlier.alwaysBytes(tag.field, Array("earlier".utf8))
                }
                piece = earlier.bytes + zero.bytes
            }
            piece += values[tag.field] ?? (random.chance(1, in: 2) || !piece.isEmpty ? zero.bytes : [])
            pieces.append(piece)
        }
        if random.chance(1, in: 2) { pieces.append([0xf8, 0x01, 0x07]) }
        if random.chance(1, in: 2) { pieces.append([0xfa, 0x01, 0x02, 0x01, 0x02]) }
        return pieces.shuffled(using: &random).flatMap { $0 }
    }

    private func entry(_ request: some LogRequest) -> [UInt8] {
        var writer = WireWriter()
        RaftRequestView.encode(
            .put, request, length: request.encodedSize, header: RaftRequestHeader(id: 7), into: &writer)
        return writer.bytes
    }

    private func check<M: HandCodedMessage>(
        seed: UInt64, _ fields: [WireTag], _ make: (inout SplitMix64) -> M, read: ([UInt8]) throws -> [UInt8]
    ) throws {
        var random = SplitMix64(seed: seed)
        for round in 0..<Self.rounds {
            let message = make(&random).encoded
            var expected = WireWriter()
            message.withUnsafeBytes {
                RaftRequestView.encode(.put, request: $0, header: RaftRequestHeader(id: 7), into: &expected)
            }
            let sent = try rewritten(message, fields: fields, &random)
            #expect(try read(sent) == expected.bytes, "round \(round): \(sent)")
        }
    }

    private func fields(_ bytes: ClosedRange<Int>, _ numbers: ClosedRange<Int>) -> [WireTag] {
        bytes.map { WireTag(field: $0, type: .bytes) } + numbers.map { WireTag(field: $0, type: .varint) }
    }

    @Test func puts() throws {
        try check(seed: 1, fields(1...2, 3...6)) {
            $0.putRequest()
        } read: { sent in
            let copy = entry(try PutRequest(bytes: sent))
            #expect(try sent.borrowed { entry(try PutRequestView($0)) } == copy)
            return copy
        }
    }

    @Test func deletes() throws {
        try check(seed: 2, fields(1...2, 3...3)) {
            $0.deleteRangeRequest()
        } read: {
            entry(try DeleteRangeRequest(bytes: $0))
        }
    }

    @Test func operationsOfTransactions() throws {
        let put = fields(1...2, 3...6)
        var random = SplitMix64(seed: 3)
        for round in 0..<Self.rounds {
            let inner = random.putRequest()
            let request = TxnRequest(success: [.txn(TxnRequest(failure: [.put(inner)]))])
            // The same with the put, deep inside, written another way.
            var bytes = try rewritten(inner.encoded, fields: put, &random)
            for field in [2, 3, 4, 2] {
                var writer = WireWriter()
                writer.alwaysBytes(field, bytes)
                bytes = writer.bytes + [0xf8, 0x01, 0x07]
            }
            #expect(try entry(TxnRequest(bytes: bytes)) == entry(request), "round \(round)")
        }
    }

    @Test func generatedMessages() throws {
        var grant = Etcdserverpb_AuthRoleGrantPermissionRequest()
        grant.name = "r"
        grant.perm.key = Data("k".utf8)
        // The permission before the name, with an end that is there and empty, and fields that nobody knows in both.
        let sent: [UInt8] = [0x12, 8, 0x1a, 0, 0x12, 1, 0x6b, 0xf8, 0x01, 0x07, 0xf8, 0x01, 0x07, 0x0a, 1, 0x72]
        let read = try Etcdserverpb_AuthRoleGrantPermissionRequest(request: sent)
        #expect(try entry(EncodedRequest(read)) == entry(EncodedRequest(grant)))
    }
}
