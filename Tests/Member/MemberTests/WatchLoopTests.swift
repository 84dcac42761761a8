import EtcdAPI
import EtcdWatch
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// What the loop for watchers orders, turn by turn. Which events a watcher gets is the subject of `WatchTranscriptTests`, and whose
/// watches end that of `WatchAccessTests`.
@Suite struct WatchLoopTests {
    /// A member that serves alone, and the loop for those who watch it.
    private final class Scene {
        static let interval: Int64 = 1_000

        let member: SimulatedMember
        let loop: WatchLoop
        let stream = WatchStreamID(1)
        var now: Int64 = 0

        /// - Parameter limit: the bytes that may wait for a client that does not read.
        init(limit: Int = 1 << 20) throws {
            member = try SimulatedMember()
            try member.elect()
            member.commits = []
            var options = WatchOptions(clusterID: 1, memberID: 2)
            options.streamByteLimit = limit
            loop = WatchLoop(
                options, currentRevision: member.store.currentRevision, now: now, progressInterval: Self.interval)
            loop.take(.open(stream))
        }

        func watch(_ key: String, progress: Bool = false) -> WatchLoop.Event {
            var request = WatchCreate(key: Array(key.utf8))
            request.progressNotify = progress
            return .create(stream, request, WatchAccess.Claim(holder: nil, state: .empty))
        }

        func progress() -> WatchLoop.Event {
            .progress(stream, askedAt: member.store.publisher.latest().currentRevision)
        }

        /// Puts the key, and returns what tells of it.
        func put(_ key: String) throws -> WatchLoop.Event {
            member.put(key, "1")
            try member.settle()
            defer { member.commits = [] }
            return .commits(member.commits, member.store.publisher.latest())
        }

        /// The orders of a turn in words, and the bytes that are on their way because of it.
        func turn(_ events: WatchLoop.Event...) throws -> (orders: [String], bytes: Int) {
            loop.wake(at: now, term: 1)
            for event in events { loop.take(event) }
            let orders = loop.turn(member.store.publisher.latest)
            let ended = orders.ended.map { "end: \($0.reason)" }
            let taken = orders.taken.map { "taken: \($0.requests)" }
            let deliveries = try orders.deliveries.map { delivery in
                let response = try Etcdserverpb_WatchResponse(serializedBytes: delivery.bytes)
                if response.created { return "created" }
                let keys = response.events.map { String(decoding: $0.kv.key, as: UTF8.self) }
                return keys.isEmpty
                    ? "progress to \(response.header.revision)" : "changed: \(keys.joined(separator: " "))"
            }
            return (ended + taken + deliveries, orders.deliveries.reduce(0) { $0 + $1.byteCount })
        }
    }

    @Test func aClientMayAskForMoreWhenItsRequestsAreTaken() throws {
        let scene = try Scene()
        #expect(
            try scene.turn(scene.watch("a"), scene.watch("b"), scene.progress()).orders
                == ["taken: 3", "created", "created", "progress to 1"])
        #expect(try scene.turn(scene.put("a")).orders == ["changed: a"])
    }

    @Test func heldCommitsGoTogetherAndBeforeAnyRequest() throws {
        let scene = try Scene()
        _ = try scene.turn(scene.watch("a"))
        var held = HeldCommits(bytesPerVisit: 100)
        held.pass(try scene.put("a"), to: scene.loop)
        #expect(held.suitVisitor)
        held.pass(try scene.put("a"), to: scene.loop)
        #expect(!held.suitVisitor)
        held.pass(.written([]), to: scene.loop)
        #expect(try scene.turn().orders == [])
        held.pass(scene.progress(), to: scene.loop)
        #expect(try scene.turn().orders == ["taken: 1", "changed: a a", "progress to 3"])
        #expect(held.isEmpty && held.bytes == 0)
    }

    /// Or one that never reads could have any number of answers made.
    @Test func aClientThatDoesNotReadMayNotAskForMore() throws {
        let scene = try Scene(limit: 30)
        let first = try scene.turn(scene.watch("a"), scene.put("a"))
        #expect(first.orders == ["taken: 1", "created", "changed: a"])
        #expect(try scene.turn(scene.watch("b")).orders == [])
        #expect(try scene.turn(.written([(scene.stream, first.bytes)])).orders == ["taken: 1", "created"])
    }

    @Test func whatWasNotPostedIsReadFromTheStore() throws {
        let scene = try Scene()
        _ = try scene.turn(scene.watch("a"))
        _ = try scene.put("a")
        _ = try scene.put("b")
        #expect(try scene.turn().orders == [], "nobody has said that something was missed")
        #expect(try scene.turn(.missed(scene.member.store.publisher.latest())).orders == ["changed: a"])
        #expect(try scene.turn(scene.put("a")).orders == ["changed: a"])
    }

    /// Readers see a revision before its changes are posted, in whichever way those come.
    @Test(arguments: [false, true], ["a", "other"])
    func progressIsNeverBehindThePublishedView(isMissed: Bool, key: String) throws {
        let scene = try Scene()
        _ = try scene.turn(scene.watch("a"))
        let (first, second) = (try scene.put("earlier"), try scene.put(key))
        #expect(try scene.turn(scene.progress()).orders == ["taken: 1"])
        #expect(try scene.turn(first).orders == [])
        let last = isMissed ? .missed(scene.member.store.publisher.latest()) : second
        #expect(try scene.turn(last).orders == (key == "a" ? ["changed: a"] : []) + ["progress to 3"])
        #expect(try scene.turn(scene.put("later")).orders == [], "a request is answered once")
    }

    @Test func aStreamWithoutWatchesIsToldOfProgressToo() throws {
        let scene = try Scene()
        _ = try scene.put("a")
        #expect(try scene.turn(scene.progress()).orders == ["taken: 1"])
        #expect(try scene.turn(.missed(scene.member.store.publisher.latest())).orders == ["progress to 2"])
    }

    @Test(arguments: [0, 1, 9])
    func theAnswerToANewWatchIsNeverBehindThePublishedView(start: Int64) throws {
        let scene = try Scene()
        _ = try scene.put("a")
        var request = WatchCreate(key: [1])
        request.startRevision = start
        request.askedAt = 2
        scene.loop.take(.create(scene.stream, request, WatchAccess.Claim(holder: nil, state: .empty)))
        let answer = try #require(scene.loop.turn(scene.member.store.publisher.latest).deliveries.first)
        #expect(try Etcdserverpb_WatchResponse(serializedBytes: answer.bytes).header.revision == 2)
    }

    @Test func idleWatchersAreToldHowFarTheyAre() throws {
        let scene = try Scene()
        _ = try scene.turn(scene.watch("a", progress: true), scene.watch("b"), scene.put("c"))
        #expect(scene.loop.deadline == Scene.interval)
        scene.now = Scene.interval - 1
        #expect(try scene.turn().orders == [])
        scene.now += 1
        #expect(try scene.turn().orders == ["progress to 2"])
        #expect(scene.loop.deadline == 2 * Scene.interval)
    }
}
