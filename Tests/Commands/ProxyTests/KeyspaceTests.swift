import EtcdAPI
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import EtcdProxy

/// Clients see their keys without the prefix that the cluster has.
@Suite struct KeyspaceTests {
    private static let keyspace = Keyspace("app/")!

    @Test func anEmptyPrefixIsNone() { #expect(Keyspace("") == nil) }

    @Test(arguments: [
        (("a", ""), ("app/a", "")), (("a", "c"), ("app/a", "app/c")), (("a", "\0"), ("app/a", "app0")),
        (("", ""), ("", "")), (("", "z"), ("", "")), (("", "\0"), ("", "")),
    ]) func rangesStayBelowThePrefix(client: (String, String), cluster: (String, String)) {
        let keys = WatchedKeys(key: Array(client.0.utf8), rangeEnd: Array(client.1.utf8))
        #expect(Self.keyspace.full(keys) == WatchedKeys(key: Array(cluster.0.utf8), rangeEnd: Array(cluster.1.utf8)))
    }

    @Test func aTransactionIsChangedAllThrough() {
        let inner = TxnRequest(success: [.put(PutRequest(key: [1], value: [2]))])
        let request = TxnRequest(
            compare: [Compare(key: [3])], success: [.txn(inner)], failure: [.range(RangeRequest(key: [4]))])
        let full = Self.keyspace.full(request)
        let prefix = Array("app/".utf8)
        #expect(full.compare[0].key == prefix + [3])
        #expect(full.success == [.txn(TxnRequest(success: [.put(PutRequest(key: prefix + [1], value: [2]))]))])
        #expect(full.failure == [.range(RangeRequest(key: prefix + [4]))])
    }

    @Test func repliesLoseThePrefixAndNothingElse() throws {
        func pair(_ key: String) -> Mvccpb_KeyValue {
            .with {
                $0.key = Data(key.utf8)
                $0.value = Data("app/value".utf8)
                $0.modRevision = 7
            }
        }
        func reply(_ prefix: String) -> Etcdserverpb_TxnResponse {
            .with {
                $0.header.revision = 9
                $0.succeeded = true
                $0.responses = [
                    .with { $0.responseRange.kvs = [pair(prefix + "a"), pair(prefix + "b")] },
                    .with { $0.responsePut.prevKv = pair(prefix + "c") },
                    .with { $0.responseDeleteRange.prevKvs = [pair(prefix + "d")] },
                    .with { $0.responseTxn.responses = [.with { $0.responsePut.prevKv = pair(prefix + "e") }] },
                ]
            }
        }
        let stripped = try Self.keyspace.stripped(try reply("app/").serializedBytes(), .transaction)
        #expect(try Etcdserverpb_TxnResponse(serializedBytes: stripped) == reply(""))
    }
}
