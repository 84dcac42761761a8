import EtcdAuth
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// Each renewal is named by its user and its lease.
@Test(arguments: [
    ("a1 b1 c1 a2", "a1 | a2 | b1 | c1"),
    ("a1 b1 a1 a1 b2 b1", "a1 a1 a1 | b2 | b1 b1"),
])
func leasesTakeTurnsAndEqualRenewalsShareAWalk(asked: String, walked: String) {
    var walks = LeaseWalks()
    for name in asked.split(separator: " ") {
        let renewal = Renewal(
            lease: Int64(name.dropFirst())!, caller: Caller(user: String(name.prefix(1)), revision: 1),
            reply: .client(origin: 0, ticket: 0))
        walks.add(.init(lease: renewal.lease, keys: 100, action: .renew([renewal])), to: .renewals)
    }
    var order: [String] = []
    while case .renew(let batch)? = walks.take(from: .renewals)?.action {
        order.append(batch.map { "\($0.caller!.user)\($0.lease)" }.joined(separator: " "))
    }
    #expect(order.joined(separator: " | ") == walked && walks.isEmpty)
}
