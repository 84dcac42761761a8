import EtcdAPI
import EtcdRaftMessages
import EtcdWireFormat
import TestSupport
import Testing

@testable import EtcdMemberCore

/// Who goes first when proposals wait, and how many bytes are let into the log.
@Suite struct ProposalQueueTests {
    /// Requests as `user.connection:bytes`, in the order of their arrival and in that in which they leave.
    @Test(arguments: [
        ("1.1:9 1.1:9 1.1:9 1.2:9 1.2:9", "1.1:9 1.1:9 1.2:9 1.1:9 1.2:9"),
        ("1.1:9 1.2:9 1.3:9 1.4:9 2.5:9 2.5:9", "1.1:9 2.5:9 1.2:9 1.3:9 1.4:9 2.5:9"),
        ("1.1:900 1.1:900 1.1:20", "1.1:20 1.1:900 1.1:900"),
        ("1.1:900 1.1:900 1.1:900 2.2:100 3.3:100", "2.2:100 1.1:900 3.3:100 1.1:900 1.1:900"),
    ])
    func whoHasLeastWaitingOvertakesWithinAShare(arrivals: String, departures: String) {
        var queue = FairQueue<Substring>()
        for request in arrivals.split(separator: " ") {
            let numbers = request.split { !$0.isNumber }.compactMap { UInt64($0) }
            queue.add(request, bytes: Int(numbers[2]), from: .init(user: numbers[0], connection: numbers[1]))
        }
        var left: [Substring] = []
        while let next = queue.next {
            left.append(next)
            queue.removeNext()
        }
        #expect(left.joined(separator: " ") == departures)
    }

    private static func deletion(_ key: String, to end: String = "") -> [UInt8] {
        var writer = WireWriter()
        writer.alwaysBytes(1, Array(key.utf8))
        if !end.isEmpty { writer.alwaysBytes(2, Array(end.utf8)) }
        return writer.bytes
    }

    /// Keys, ranges and empty ranges come and go, among the keys "100" to "999".
    @Test(arguments: [3, 30, 300])
    func waitingWritesHoldUpExactlyThoseOfTheirKeys(count: Int) {
        var random = SplitMix64(seed: UInt64(count))
        var (waiting, model) = (WaitingWrites(), [(keys: Range<Int>, writes: WriteSet)]())
        for _ in 0..<2_000 {
            let (start, length) = (Int.random(in: 110..<990, using: &random), Int.random(in: -1...5, using: &random))
            let request = Self.deletion("\(start)", to: length == 1 ? "" : "\(start + length)")
            let writes = WriteSet(entry: request.withUnsafeBytes { LogEntry.encode(.deleteRange, request: $0, id: 1) })
            let keys = start..<start + max(0, length)
            #expect(waiting.precede(writes) == model.contains { $0.keys.overlaps(keys) })
            waiting.add(writes)
            model.append((keys, writes))
            if model.count > count { waiting.remove(model.remove(at: .random(in: 0...count, using: &random)).writes) }
        }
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

    /// Each caller asks again as soon as it is served. In the order of arrival it would wait for each of the others once.
    @Test(arguments: [(1_000, 1), (1_000, 100), (100, 1_000), (500, 500)])
    func nobodyWaitsMuchLongerThanInTheOrderOfArrival(onOneConnection: Int, alone: Int) throws {
        var queue = FairQueue<(caller: Int, since: Int)>()
        let callers = onOneConnection + alone
        func ask(_ caller: Int, at turn: Int) {
            queue.add((caller, turn), bytes: 9, from: .init(connection: caller < onOneConnection ? 0 : UInt64(caller)))
        }
        for caller in 0..<callers { ask(caller, at: 0) }
        var longest = 0
        for turn in 0..<5 * callers {
            let served = try #require(queue.next)
            longest = try max(longest, turn - #require(queue.oldest).since)
            queue.removeNext()
            ask(served.caller, at: turn)
        }
        #expect(longest <= callers + callers / FairQueue<Int>.inOrderPerOvertaking + 2)
    }

    private static func add(
        _ kind: RaftRequestView.Kind, _ request: [UInt8], id: UInt64?, to queue: inout ProposalQueue
    ) {
        let data = request.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: 1) }
        let lane = ProposalQueue.Lane(kind, bytes: data.count, queue.window.bounds)
        queue.add(.init(id: id, data: data, lane: lane, deadline: .max, stamp: 0), from: .init(connection: id ?? 0))
    }

    /// The batches, each of which is committed before the next.
    private static func drain(_ queue: inout ProposalQueue) -> [[ProposalQueue.Item]] {
        var batches: [[ProposalQueue.Item]] = []
        queue.fill()
        while !queue.batch.isEmpty {
            batches.append(queue.batch)
            queue.launch(now: 0)
            for flight in queue.launched { queue.land(flight, now: nil) }
            queue.fill()
        }
        return batches
    }

    /// Puts of all sizes and deletes of ranges, on few keys.
    @Test(arguments: [1, 5, 200])
    func writesOfOneKeyKeepTheirOrderAndFillTheWindow(keys: Int) {
        var queue = ProposalQueue(.init(minimum: 20_000, maximum: 20_000))
        let count = 3_000
        func key(_ id: UInt64) -> UInt64 { id * id / 7 % UInt64(keys) }
        for id in 0..<UInt64(count) {
            if id % 11 == 0 {
                Self.add(.deleteRange, Self.deletion("\(key(id))/", to: "\(key(id))0"), id: id, to: &queue)
            } else {
                let value = String(repeating: "v", count: id % 13 == 0 ? 1_000 : 100)
                Self.add(.put, Requests.put("\(key(id))/k", value), id: id, to: &queue)
            }
        }
        let batches = Self.drain(&queue)
        let order = batches.joined().compactMap(\.id)
        #expect(order.count == count)
        for ids in Dictionary(grouping: order, by: key).values { #expect(ids == ids.sorted()) }
        #expect(batches.count <= 2 * batches.joined().reduce(0) { $0 + $1.data.count } / 20_000)
    }

    @Test func withdrawnWritesLeaveTheirRoomAndTheOthersTheirOrder() {
        var queue = ProposalQueue(.init(minimum: 1_000, maximum: 1_000))
        for id in 0..<9 as Range<UInt64> {
            Self.add(.put, Requests.put("k", String(repeating: "v", count: id < 6 ? 900 : 1)), id: id, to: &queue)
        }
        let withdrawn = queue.withdraw([0, 1, 2, 3, 4, 7, 99])
        #expect(withdrawn == [0, 1, 2, 3, 4, 7])
        #expect(Self.drain(&queue).joined().compactMap(\.id) == [5, 6, 8])
        #expect(!queue.isBusy)
    }

    @Test func aWriteThatIsCancelledWithoutALeaderIsNeverApplied() throws {
        let trio = try Trio(seed: 1)
        let member = trio.members[0]
        member.actsUnasked = true
        let id = member.request(.put, Requests.put("cancelled", "1"), ticket: 1)
        _ = member.request(.put, Requests.put("wanted", "1"), ticket: 2)
        member.take(.proposals(.init(origin: 0, proposals: [], arrival: 0, cancelled: [id])))
        member.turn()
        member.tick()
        #expect(member.answers.map(\.ticket) == [1], "its memory is free")
        _ = try trio.elect()
        try trio.tick()
        #expect(try member.contents() == ["wanted": "1"])
    }

    @Test func changesOfRolesKeepTheirOrder() {
        let change = WriteSet(entry: [UInt8]().withUnsafeBytes { LogEntry.encode(.authRoleAdd, request: $0, id: 1) })
        var waiting = WaitingWrites()
        waiting.add(change)
        #expect(waiting.precede(change))
        waiting.remove(change)
        #expect(!waiting.precede(change))
    }

    @Test func aChangeOfRolesHoldsBackNoWrite() {
        var queue = ProposalQueue(.init(minimum: 1_000, maximum: 1_000))
        for id in 0..<2 as Range<UInt64> {
            Self.add(.put, Requests.put("k\(id)", String(repeating: "v", count: 900)), id: id, to: &queue)
        }
        Self.add(.authRoleAdd, [], id: 2, to: &queue)
        Self.add(.put, Requests.put("small", "1"), id: 3, to: &queue)
        #expect(Self.drain(&queue).joined().compactMap(\.id) == [0, 3, 1, 2])
    }

    @Test(arguments: [(11, [1, nil]), (10, [])] as [(Int, [UInt64?])])
    func aFullBackendHoldsBackOtherMembersOnlyAtItsLastBound(bound: Int, passed: [UInt64?]) {
        var queue = ProposalQueue(.init(minimum: 1_000, maximum: 1_000))
        queue.limits.uncommitted = (bytes: 10, large: 1, all: bound)
        let put = Requests.put("k", String(repeating: "v", count: 900))
        Self.add(.put, put, id: 1, to: &queue)
        #expect(Self.drain(&queue).isEmpty)
        Self.add(.put, put, id: nil, to: &queue)
        Self.add(.put, put, id: 2, to: &queue)
        #expect(Self.drain(&queue).joined().map(\.id) == passed)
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
            _ = queue.expire(now: now, timeout: 0)
            for flight in queue.launched { queue.land(flight, now: now) }
        }
        #expect(sent.suffix(10).count { $0 < 10_000_000 } <= 2, "\(sent)")
    }

    /// What a follower sends in each tick: nothing (.), a heartbeat response (h), one while it writes (w), or the response that
    /// commits (a). And the window after it, in MiB.
    @Test(arguments: [
        ("h..........a..........a", 100), ("hwwwwwwwwwwawwwwwwwwwwa", 100), ("h..........a......", 50),
        // A long or thin link, a hiccup, and a disk that has recovered.
        ("hhhhhhhhhhhahhhhhhhhhha", 4), ("ha..........ah", 4), ("h..........a..........aha", 4),
    ])
    func theSyncsOfTheQuorumOpenTheWindow(transcript: String, size: Int) {
        var (writes, window) = (PeerWrites(), ProposalWindow(.init(minimum: 1 << 20, maximum: 256 << 20)))
        for (tick, letter) in transcript.enumerated() {
            var message = Message(type: letter == "a" ? .appendResponse : .heartbeatResponse, to: 1)
            if letter == "w" { PeerWrites.markAsWriting(&message) }
            if letter != "." { writes.heard(message, wasAwaited: letter == "a", tick: tick) }
            if let ticks = writes.takeLastWrite() {
                window.noteWrite(of: .peer, bytes: 0, milliseconds: 100 * Int64(ticks))
            }
            window.notePresentWrites(own: 0, peer: 100 * Int64(writes.presentWrite(tick: tick)))
        }
        #expect(window.size == size << 20)
    }

    /// A flood fills each batch. Once the disk is known, a batch takes a few syncs, and the disk is busy for much of that.
    @Test(arguments: [2, 5, 12, 100], [5, 200, 1_200])
    func aFloodsBatchesFollowTheDisk(mebibytesPerSecond: Int, sync: Int) {
        var window = ProposalWindow(.init(minimum: 1 << 20, maximum: 256 << 20))
        func time(_ bytes: Int) -> Int64 { Int64(sync + bytes * 1_000 / (mebibytesPerSecond << 20)) }
        var (now, batches) = (Int64(0), [Int64]())
        for round in 0..<20 {
            let bytes = round < 2 ? 100 : window.size
            now += time(bytes)
            window.noteWrite(bytes: bytes, milliseconds: time(bytes))
            window.noteLatency(time(bytes), of: .init(bytes: bytes, isLight: bytes <= 1 << 20), now: now)
            batches.append(time(bytes))
        }
        let allowed = Int64(3 * sync / 2)...4 * time(1 << 20)
        #expect(batches.suffix(12).allSatisfy(allowed.contains), "\(batches)")
    }

    /// Small writes have waited for one slow sync, and a flood follows on a link that carries a mebibyte in 40 ms.
    @Test(arguments: [300, 3_000, 30_000] as [Int64], [ProposalWindow.Log.own, .peer])
    func aHiccupDoesNotLetAFloodFillTheLink(hiccup: Int64, log: ProposalWindow.Log) {
        var window = ProposalWindow(.init(minimum: 1 << 20, maximum: 256 << 20))
        var now: Int64 = 0
        func write(_ bytes: Int, sync: Int64) -> Int64 {
            let latency = sync + Int64(40 * bytes >> 20)
            now += latency
            window.noteWrite(of: log, bytes: 0, milliseconds: sync)
            window.noteLatency(latency, of: .init(bytes: bytes, isLight: bytes <= 1 << 20), now: now)
            return latency
        }
        for sync in [5, 5, hiccup] { _ = write(100, sync: sync) }
        let latencies = (0..<10).map { _ in write(window.size, sync: 5) }
        #expect(latencies.allSatisfy { $0 < 400 }, "\(latencies)")
    }

    /// A flood keeps 30 MB in flight, and its last proposal waits for a slow sync that comes after each `calm`.
    @Test(arguments: [(10, true), (1_900, true), (2_100, false), (60_000, false)] as [(Int64, Bool)])
    func hiccupsOpenTheWindowOnlyIfTheyTakeMostOfTheTime(calm: Int64, opens: Bool) {
        var window = ProposalWindow(.init(minimum: 1 << 20, maximum: 256 << 20))
        var (now, sizes) = (Int64(0), [Int]())
        for _ in 0..<2 {
            now += calm + 2_000
            for sync: Int64 in [5, 2_000] { window.noteWrite(bytes: 0, milliseconds: sync) }
            window.noteLatency(2_000, of: .init(bytes: 30 << 20, isLight: false), now: now)
            // What follows the hiccup at once is not another.
            for step in 1...3 as ClosedRange<Int64> where calm > 1_000 {
                window.noteLatency(100, of: .init(bytes: 90 << 20, isLight: false), now: now + 100 * step)
            }
            sizes.append(window.size >> 20)
        }
        #expect(sizes == [4, opens ? 60 : 4])
    }

    /// Each 40 ms the link carries a mebibyte. Word of the first three is held up, and comes with that of the fourth.
    @Test func lateAcknowledgementsDoNotMakeALinkSeemFaster() {
        var queue = ProposalQueue(.init(minimum: 1 << 20, maximum: 256 << 20))
        queue.window.noteLatency(40, of: .init(bytes: 1 << 20, isLight: true), now: 0)
        var flights: [ProposalQueue.Flight] = []
        for now: Int64 in [0, 40, 80, 120] {
            let data = [UInt8](repeating: 0, count: 1 << 20)
            queue.add(.init(id: 1, data: data, lane: .large, deadline: .max, stamp: now), from: .init())
            queue.launch(now: now)
            flights += queue.launched
        }
        for flight in flights { queue.land(flight, now: flight.sentAt == 120 ? 160 : nil) }
        #expect(flights.count == 4 && queue.window.size == 4 << 20)
    }

    /// Forwarded entries of a window each, at a leader that commits one in each second until its log stands still. A change of
    /// members or of the leader sends all that waits `atOnce`, and then no entry leaves the queue for a long time.
    @Test(arguments: [1, 15])
    func entriesTimeOutOnlyInALaneThatStandsStill(atOnce: Int) {
        var queue = ProposalQueue(.init(minimum: 1_000, maximum: 1_000))
        for key in 0..<20 {
            let data = Requests.put("k\(key)", String(repeating: "v", count: 900))
            queue.add(.init(id: nil, data: data, lane: .large, deadline: 7, stamp: 0), from: .init())
            if key < atOnce { queue.fill(ignoringRoom: true) }
        }
        var (expired, flying) = ([Int64: Int](), [ProposalQueue.Flight]())
        for second in Int64(0)...30 {
            if (1...12).contains(second) { queue.land(flying.removeFirst(), now: second) }
            queue.fill()
            queue.launch(now: second)
            flying += queue.launched
            let count = queue.expire(now: second, timeout: 7)
            if count > 0 { expired[second] = count }
        }
        #expect(expired == [19: 20 - max(13, atOnce)])
    }

    @Test func oneHiccupOfSeveralPeersIsOneWrite() {
        var writes = PeerWrites()
        let responses: [(peer: UInt64, tick: Int)] = [(2, 0), (3, 0), (2, 21), (3, 22), (3, 43)]
        let seen = responses.compactMap { peer, tick in
            writes.heard(Message(type: .appendResponse, to: 1, from: peer), wasAwaited: true, tick: tick)
            return writes.takeLastWrite().map { _ in tick }
        }
        #expect(seen == [21, 43])
    }

    /// Each letter is a tick after a silence of nine: `a` has a response that proposals waited for, `h` has another.
    @Test(arguments: [("a", 9), ("ha", 9), ("aa", 9), ("hha", 0), ("aaa", 0)])
    func whatAWriteHasHeldUpMayArriveInTwoTicks(ticks: String, write: Int) {
        var writes = PeerWrites()
        let response = Message(type: .appendResponse, to: 1, from: 2)
        writes.heard(response, wasAwaited: false, tick: 0)
        for (tick, kind) in zip(10..., ticks) { writes.heard(response, wasAwaited: kind == "a", tick: tick) }
        #expect(writes.plausibleWrite == DiskWatchdog.outpacedFactor * write)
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
                var first = 0
                for flight in queue.launched {
                    flying.append((ends[flight.last], flight, Array(batch[first...flight.last])))
                    first = flight.last + 1
                }
            }
            let (end, flight, items) = flying.removeFirst()
            now = end
            queue.window.noteWrite(bytes: flight.bytes.wrappedSum(), milliseconds: world.sync)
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
