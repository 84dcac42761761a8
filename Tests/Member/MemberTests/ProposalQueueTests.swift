import EtcdAPI
import EtcdWireFormat
import Testing

@testable import EtcdMemberCore

/// Who goes first when proposals wait, and how many bytes are let into the log.
@Suite struct ProposalQueueTests {
    /// Requests as `user.connection:bytes`, in the order of their arrival and in that in which they leave.
    @Test(arguments: [
        ("1.1:9 1.1:9 1.1:9 1.2:9 1.2:9", "1.1:9 1.1:9 1.2:9 1.1:9 1.2:9"),
        ("1.1:9 1.2:9 1.3:9 1.4:9 2.5:9 2.5:9", "1.1:9 2.5:9 1.2:9 2.5:9 1.3:9 1.4:9"),
        ("1.1:900 1.1:900 1.1:20", "1.1:20 1.1:900 1.1:900"),
        ("1.1:900 1.1:900 2.2:400 2.2:400 2.2:400", "2.2:400 2.2:400 1.1:900 2.2:400 1.1:900"),
    ])
    func usersAndConnectionsTakeTurnsByBytes(arrivals: String, departures: String) {
        var queue = FairQueue<Substring>()
        for request in arrivals.split(separator: " ") {
            let numbers = request.split { !$0.isNumber }.compactMap { UInt64($0) }
            queue.add(request, bytes: Int(numbers[2]), from: .init(user: numbers[0], connection: numbers[1]))
        }
        var left: [Substring] = []
        while !queue.isEmpty { left.append(queue.removeFirst()) }
        #expect(left.joined(separator: " ") == departures)
    }

    private static func deletion(_ key: String, to end: String = "") -> [UInt8] {
        var writer = WireWriter()
        writer.alwaysBytes(1, Array(key.utf8))
        if !end.isEmpty { writer.alwaysBytes(2, Array(end.utf8)) }
        return writer.bytes
    }

    /// A large put of the key "k" waits for room when the request comes.
    @Test(
        arguments: [
            (.put, Requests.put("other", "1"), true), (.put, Requests.put("k", "1"), false),
            (.deleteRange, deletion("k"), false), (.deleteRange, deletion("j", to: "l"), false),
            (.deleteRange, deletion("j", to: "k"), true), (.deleteRange, deletion("j", to: "\0"), false),
            (.leaseGrant, Requests.grant(7, ttl: 9), true), (.authRoleAdd, [], false),
        ] as [(RaftRequestView.Kind, [UInt8], Bool)])
    func onlyWritesOfOtherKeysOvertake(kind: RaftRequestView.Kind, request: [UInt8], overtakes: Bool) {
        var queue = ProposalQueue(.init(minimum: 1_000, maximum: 1_000))
        let large = String(repeating: "v", count: 900)
        let requests = [(.put, Requests.put("first", large)), (.put, Requests.put("k", large)), (kind, request)]
        for (id, (kind, request)) in requests.enumerated() {
            let data = request.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: 1) }
            let lane = ProposalQueue.Lane(kind, bytes: data.count, queue.window.bounds)
            queue.add(.init(id: UInt64(id), data: data, lane: lane, deadline: .max, stamp: 0), from: .init())
        }
        var order: [UInt64] = []
        while !queue.batch.isEmpty {
            order += queue.batch.compactMap(\.id)
            queue.launch(now: 0)
            for flight in queue.launched { queue.land(flight, now: nil) }
            queue.fill()
        }
        #expect(order == (overtakes ? [0, 2, 1] : [0, 1, 2]))
    }

    @Test func aFlowIsNotChargedForWhatHasTimedOut() {
        var queue = FairQueue<Int>()
        for number in 0..<10 { queue.add(number, bytes: 9, from: .init(user: 1)) }
        for number in 10..<20 { queue.add(number, bytes: 9, from: .init(user: 2)) }
        #expect(queue.remove { $0 < 8 }.count == 8)
        #expect((0..<4).map { _ in queue.removeFirst() } == [8, 10, 9, 11])
    }

    /// Two lanes want 8 MB in each round trip, and the round trip rises from 100 ms. Bytes cost no time.
    @Test(arguments: [320, 400, 600, 2_000] as [Int64])
    func theWindowReopensWhenEverythingHasBecomeSlower(roundTrip: Int64) {
        var queue = ProposalQueue(.init(minimum: 1 << 20, maximum: 256 << 20))
        let (small, large) = ([UInt8](repeating: 0, count: 16_000), [UInt8](repeating: 0, count: 100_000))
        var (now, sent) = (Int64(0), [Int]())
        for latency in Array(repeating: 100, count: 4) + Array(repeating: roundTrip, count: 10) {
            let load = now == 0 ? [small] : Array(repeating: small, count: 500) + Array(repeating: large, count: 80)
            for data in load {
                let lane = data.count == small.count ? ProposalQueue.Lane.small : .large
                queue.add(.init(id: 1, data: data, lane: lane, deadline: now + 1, stamp: now), from: .init())
            }
            sent.append(queue.batchBytes)
            queue.launch(now: now)
            now += latency
            _ = queue.expire(now: now)
            for flight in queue.launched { queue.land(flight, now: now) }
        }
        #expect(sent.suffix(10).count { $0 < 10_000_000 } <= 2, "\(sent)")
    }

    /// A leader's log in milliseconds: one link, and then a disk that syncs what has arrived.
    struct World: CustomTestStringConvertible {
        var sync: Int64
        var roundTrip: Int64
        /// Bytes in a millisecond.
        var rate: Int
        var testDescription: String { "syncs of \(sync) ms, round trips of \(roundTrip) ms, \(rate / 1_000) MB/s" }
    }

    /// `callers` put 1 MB again and again, and one puts 100 bytes. Returns the longest wait of each kind once the window has
    /// settled, and that of the first large ones.
    private func play(_ world: World, callers: Int) -> (small: Int64, large: Int64, first: Int64) {
        var queue = ProposalQueue(.init(minimum: 1 << 20, maximum: 256 << 20))
        let (large, small) = ([UInt8](repeating: 0, count: 1_000_000), [UInt8](repeating: 0, count: 100))
        var flying: [(end: Int64, flight: ProposalQueue.Flight, items: [ProposalQueue.Item])] = []
        var (linkFree, worst) = (Int64(0), (small: Int64(0), large: Int64(0), first: Int64(0)))
        func ask(_ caller: Int, now: Int64) {
            let (data, lane) = caller == 0 ? (small, ProposalQueue.Lane.small) : (large, .large)
            queue.add(
                .init(id: UInt64(caller), data: data, lane: lane, deadline: .max, stamp: now),
                from: .init(connection: UInt64(caller)))
        }
        for caller in 0...callers { ask(caller, now: 0) }
        var now: Int64 = 0
        var done = 0
        while done < 8 * callers {
            queue.fill()
            if !queue.batch.isEmpty {
                let batch = queue.batch
                queue.launch(now: now)
                var ends: [Int64] = []
                for item in batch {
                    linkFree = max(linkFree, now) + Int64(item.data.count / world.rate)
                    ends.append(((linkFree + world.sync - 1) / world.sync + 1) * world.sync + world.roundTrip)
                }
                var firsts = [0, 0, 0]
                for flight in queue.launched {
                    let items = batch[firsts[flight.lane.rawValue]...flight.last].filter { $0.lane == flight.lane }
                    firsts[flight.lane.rawValue] = flight.last + 1
                    flying.append((ends[flight.last], flight, items))
                }
            }
            let (end, flight, items) = flying.removeFirst()
            now = end
            queue.window.noteWrite(bytes: flight.bytes, milliseconds: world.sync)
            queue.land(flight, now: now)
            for item in items {
                let wait = now - item.stamp
                if item.stamp == 0 { worst.first = max(worst.first, wait) }
                if item.lane == .large { done += 1 }
                if done > 4 * callers, item.lane == .small { worst.small = max(worst.small, wait) }
                if done > 4 * callers, item.lane == .large { worst.large = max(worst.large, wait) }
                ask(Int(item.id ?? 0), now: now)
            }
        }
        return worst
    }

    @Test(arguments: [
        World(sync: 1, roundTrip: 0, rate: 100_000), World(sync: 5, roundTrip: 2, rate: 100_000),
        World(sync: 1, roundTrip: 600, rate: 100_000), World(sync: 1_000, roundTrip: 0, rate: 100_000),
        World(sync: 200, roundTrip: 200, rate: 20_000), World(sync: 5, roundTrip: 60, rate: 5_000),
    ])
    func theWindowKeepsTheLogBusyAndSmallWritesQuick(world: World) {
        let callers = 50
        let waits = play(world, callers: callers)
        let (fixed, one) = (2 * world.sync + world.roundTrip, Int64(1_000_000 / world.rate))
        let withoutWindow = fixed + Int64(callers) * one
        #expect(waits.small <= 3 * (fixed + one) + 2 * ProposalWindow.tolerance)
        #expect(waits.large <= withoutWindow * 3 / 2)
        // A new window measures a heavy load and a light one, and then triples in each round.
        #expect(waits.first <= withoutWindow * 5 / 4 + 4 * fixed)
    }
}
