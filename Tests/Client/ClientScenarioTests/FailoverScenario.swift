import EtcdClient
import Foundation
import Testing

/// Writers, watchers, holders of a lock and a session live through the loss of member after member.
///
/// Whoever runs this kills and freezes members, and names a folder in `ETCD_TROUBLE`. The file `progress` there says how far the
/// client has come, and a file `end` ends the run. `ETCD_PROXIED` says that the endpoints are those of proxies.
@Suite(.enabled(if: Scenario.variable("ETCD_TROUBLE") != nil, "ETCD_TROUBLE is not set")) struct FailoverScenario {
    /// The client's own timeout, and what a busy machine may add.
    static let maximumCall = Duration.seconds(5 + 5)
    /// So many that no round succeeds while calls still go to a member that does not answer.
    static let writesInARound = 12

    let whole: Etcd
    let etcd: Etcd
    /// A client that only watches, so that its token has expired whenever its watch has to move.
    let idle: Etcd
    let folder: String
    private let told = Acknowledged()

    init() throws {
        var configuration = try Scenario.configuration()
        // About as often as members allow, so that a frozen one does not hold up the run.
        configuration.keepaliveInterval = .seconds(6)
        configuration.keepaliveTimeout = .seconds(2)
        whole = try Etcd(configuration)
        let prefix = "scenarios/\(UUID().uuidString)/"
        etcd = whole.namespace(prefix)
        idle = try Etcd(configuration).namespace(prefix)
        folder = try #require(Scenario.variable("ETCD_TROUBLE"))
    }

    private var isOver: Bool { FileManager.default.fileExists(atPath: folder + "/end") }

    /// What callers were told.
    private actor Acknowledged {
        /// By key, the revision and value of each write that was acknowledged.
        private(set) var writes: [String: [Int: Int]] = [:]
        private(set) var longest = Duration.zero
        private(set) var failures: [String: Int] = [:]
        private(set) var turns = 0
        private var rounds = 0

        var count: Int { writes.values.reduce(0) { $0 + $1.count } }

        func note(_ key: String, _ value: Int, at revision: Int) { writes[key, default: [:]][revision] = value }
        func note(_ time: Duration) { longest = max(longest, time) }
        func noteTurn() { turns += 1 }
        func noteRound() { rounds += 1 }

        func note(_ error: EtcdError) {
            #expect(error.code != .unauthenticated, "a token was not renewed")
            // A proxy that loses its member in the middle of an answer resets the stream.
            #expect(error.code != .internal || Scenario.variable("ETCD_PROXIED") != nil, "\(error)")
            failures["\(error)", default: 0] += 1
        }

        func progress(_ awaited: String) -> String { "\(rounds) \(count) waits for \(awaited); failures: \(failures)" }
    }

    @Test func nothingIsLostRepeatedOrStuck() async throws {
        let busy = try await follow(with: etcd)
        let quiet = try await follow(with: idle)
        let session = try await settled { try await etcd.session(.seconds(10)) }
        _ = try await settled { try await etcd.put("alive", "yes", lease: session.lease) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<4 { group.addTask { try await write("written/\(number)") } }
            for _ in 0..<3 { group.addTask { try await takeTurns() } }
            group.addTask { try await makeRounds(watched: ["busy": busy.revisions, "idle": quiet.revisions]) }
            try await group.waitForAll()
        }
        let last = try await settled { try await etcd.put("written/end", "").revision }
        for seen in [busy.events, quiet.events] { await checkWatched(try await seen.value, upTo: last) }
        #expect(await told.longest < Self.maximumCall)
        // The session was renewed all the time.
        #expect(try await settled { try await etcd.get("alive") }?.lease == session.lease)
        #expect(await told.turns > 0)
        print(
            "failover: \(await told.count) writes acknowledged, longest \(await told.longest), \(await told.failures)")
    }

    /// Writes growing numbers. A write that failed may have happened; the next number follows either way.
    private func write(_ key: String) async throws {
        for number in 0... {
            if isOver { return }
            let began = ContinuousClock.now
            do { try await put(key, number) } catch let error as EtcdError { await told.note(error) }
            await told.note(ContinuousClock.now - began)
        }
    }

    @discardableResult
    private func put(_ key: String, _ number: Int) async throws -> Int {
        let revision = try await etcd.put(key, "\(number)").revision
        await told.note(key, number, at: revision)
        return revision
    }

    /// A round shows that all works at this moment: a row of writes succeeds, and a new watch and the old ones deliver it.
    private func makeRounds(watched: [String: AsyncStream<Int>]) async throws {
        for number in 0... {
            if isOver { return }
            do {
                let last = try await writeBesideANewWatch("written/round/\(number)")
                for (name, revisions) in watched {
                    try await report("the old watch of the \(name) client")
                    guard await revisions.contains(where: { $0 >= last }) else {
                        return try await report("the ended watch of the \(name) client")
                    }
                }
                await told.noteRound()
            } catch let error as EtcdError {
                await told.note(error)
            }
        }
    }

    /// Returns the revision of the last write.
    private func writeBesideANewWatch(_ key: String) async throws -> Int {
        try await report("a new watch")
        if Scenario.variable("ETCD_USER") != nil {
            // etcd's proxy numbers watches itself, and gives a refused one no number.
            await #expect(throws: EtcdError.self) { _ = try await whole.watch("forbidden") }
        }
        var events = try await etcd.watch(key).makeAsyncIterator()
        try await report("a row of writes")
        var written: [Int] = []
        for number in 0..<Self.writesInARound { written.append(try await put(key, number)) }
        try await report("the events of a new watch")
        for revision in written {
            let event = try await events.next()
            #expect(event?.key.string == key && event?.revision == revision)
        }
        return try #require(written.last)
    }

    private func report(_ awaited: String) async throws {
        // Renamed, so that the reader never sees half of it.
        try await told.progress(awaited).write(toFile: folder + "/next", atomically: false, encoding: .utf8)
        try #require(rename(folder + "/next", folder + "/progress") == 0)
    }

    /// Watches all writes up to the last one. `revisions` says how far the watch has come.
    private func follow(with client: Etcd) async throws -> (
        events: Task<[Etcd.WatchEvent], any Error>, revisions: AsyncStream<Int>
    ) {
        let watch = try await settled { try await client.watch(.prefix("written/")) }
        let (revisions, reached) = AsyncStream.makeStream(of: Int.self, bufferingPolicy: .bufferingNewest(1))
        let task = Task {
            defer { reached.finish() }
            var events: [Etcd.WatchEvent] = []
            do {
                for try await event in watch {
                    events.append(event)
                    reached.yield(event.revision)
                    if event.key == "written/end" { break }
                }
            } catch {
                // At once, because the run may never come to its end.
                Issue.record(error, "an old watch has ended")
                throw error
            }
            return events
        }
        return (task, revisions)
    }

    private func checkWatched(_ events: [Etcd.WatchEvent], upTo last: Int) async {
        #expect(events.last?.revision == last)
        #expect(zip(events, events.dropFirst()).allSatisfy { $0.revision < $1.revision }, "events are out of order")
        for (key, history) in Dictionary(grouping: events, by: \.key) {
            // Versions count the writes of a key: an event that is missing or comes twice would break the row.
            let broken = zip(1..., history).first { $0 != $1.pair.version }
            #expect(broken == nil, "events of \(key)")
            // No value is written twice, whether its write was acknowledged or not.
            let repeated = Dictionary(grouping: history, by: \.value).filter { $0.value.count > 1 }
            #expect(repeated.isEmpty, "writes of \(key) that were done twice")
        }
        let watched = Dictionary(events.map { ($0.revision, $0) }) { first, _ in first }
        for (key, writes) in await told.writes {
            let lost = writes.filter { watched[$0.key]?.value != Etcd.Bytes("\($0.value)") }
            #expect(lost.isEmpty, "acknowledged writes of \(key) that no event shows")
        }
    }

    /// Takes the lock again and again, and leaves its token in a key that only the holder may write.
    private func takeTurns() async throws {
        while !isOver {
            do {
                try await etcd.withLock("lock", timeout: .seconds(5), session: .seconds(10)) { lock in
                    let before = Int(try await etcd.get("token")?.value.string ?? "") ?? 0
                    #expect(before < lock.fencingToken, "an earlier holder has a higher token")
                    try await etcd.transaction(if: [lock.isHeld], then: [.put("token", "\(lock.fencingToken)")])
                }
                await told.noteTurn()
            } catch let error as EtcdError {
                await told.note(error)
            } catch is Etcd.LeaseLostError {}
        }
    }

    /// What `ask` returns as soon as the cluster answers.
    private func settled<Result>(_ ask: () async throws -> Result) async throws -> Result {
        let end = ContinuousClock.now + .seconds(60)
        while true {
            do { return try await ask() } catch let error as EtcdError
                where error.code == .unavailable || error.code == .deadlineExceeded
            {
                await told.note(error)
            }
            try await report("the cluster")
            try #require(ContinuousClock.now < end, "the cluster does not come back")
        }
    }
}
