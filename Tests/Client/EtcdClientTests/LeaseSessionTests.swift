import EtcdMessages
import EtcdWireFormat
import Testing

@testable import EtcdClient

@Suite struct LeaseSessionTests {
    private let lease = Etcd.LeaseID(rawValue: 7)
    private let renewal = LeaseSession.Action.send([8, 7])

    private func answer(_ seconds: Int64) -> [UInt8] {
        var writer = WireWriter()
        writer.int64(2, lease.rawValue)
        writer.int64(3, seconds)
        return writer.bytes
    }

    @Test func aLeaseIsRenewedAfterAThirdOfItsTime() throws {
        var session = LeaseSession()
        #expect(session.add(lease, end: 9, now: 0) == [])
        #expect(session.opened(1) == [renewal])
        #expect(try session.received(answer(9), now: 1.5) == [.renewed(lease, seconds: 9)])
        #expect(session.nextTick == 4)
        #expect(session.tick(3.9) == [])
        #expect(session.tick(4) == [renewal])
    }

    @Test func aLeaseLastsFromWhenItsRenewalWasSent() throws {
        var session = LeaseSession()
        _ = session.opened(0)
        #expect(session.add(lease, end: 3, now: 0) == [renewal])
        // A second one on the same stream would make the answers ambiguous.
        #expect(session.tick(1) == [] && session.responseTimeout == 0.5)
        session.lost()
        #expect(session.opened(2.5) == [renewal])
        #expect(try session.received(answer(3), now: 2.9) == [.renewed(lease, seconds: 3)])
        #expect(session.responseTimeout == nil)
        #expect(session.tick(3.5) == [renewal])
        #expect(session.tick(5.4) == [])
        #expect(session.tick(5.5) == [.ended(lease, isUnanswered: true)])
        #expect(session.isEmpty)
    }

    @Test func aLeaseWhoseRenewalEndsTheStreamGoesLast() {
        var session = LeaseSession()
        _ = session.add(lease, end: 8, now: 0)
        _ = session.add(Etcd.LeaseID(rawValue: 9), end: 9, now: 0)
        #expect(session.opened(0) == [renewal, .send([8, 9])])
        session.lost()
        session.refused()
        #expect(session.opened(1) == [.send([8, 9]), renewal])
    }

    @Test func aLeaseThatIsGoneEndsAtOnce() throws {
        var session = LeaseSession()
        _ = session.opened(0)
        _ = session.add(lease, end: 5, now: 0)
        #expect(try session.received(answer(0), now: 1) == [.ended(lease)])
        #expect(try session.received(answer(5), now: 1) == [])
    }
}
