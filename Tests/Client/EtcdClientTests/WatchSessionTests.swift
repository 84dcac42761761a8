import EtcdAPI
import EtcdWireFormat
import Testing

@testable import EtcdClient

/// What a client's watches say to the servers and hear from them, as a transcript.
@Suite struct WatchSessionTests {
    /// A session, and what it did.
    private struct Transcript {
        var session: WatchSession
        var lines: [String] = []
        var canHandOver = false
        var handover: WatchSession.Handover?

        mutating func note(_ actions: [WatchSession.Action]) {
            for action in actions {
                switch action {
                case .send(let request): lines.append("→ \(Self.text(request))")
                case .created(let id, let revision): lines.append("watch \(id) sees all after \(revision)")
                case .deliver(let id, let batch, _):
                    let events = batch.events.map { "\($0.key)@\($0.revision)" }.joined(separator: " ")
                    lines.append("watch \(id): \(events.isEmpty ? "nothing" : events) up to \(batch.revision)")
                case .reached(let header, let ids): lines.append("watches \(ids) are at \(header.revision)")
                case .end(let id, let error): lines.append("watch \(id) ends: \(error)")
                case .handOver(let watches):
                    handover = watches
                    lines.append("hand over \(watches.ids)\(watches.renewsToken ? " with another token" : "")")
                case .verify(let key): lines.append("read \(key)")
                case .reopen(let isRenewing): lines.append("another stream\(isRenewing ? " with another token" : "")")
                }
            }
        }

        mutating func receive(_ response: Etcdserverpb_WatchResponse) throws {
            note(try session.received(try response.serializedBytes(), canHandOver: canHandOver))
        }

        mutating func reconnect() {
            session.lost()
            note(session.opened())
        }

        /// What has been noted since the last time.
        mutating func take() -> [String] {
            defer { lines = [] }
            return lines
        }

        private static func text(_ request: [UInt8]) -> String {
            guard let request = try? Etcdserverpb_WatchRequest(serializedBytes: request) else { return "nonsense" }
            switch request.requestUnion {
            case .createRequest(let create):
                let key = String(decoding: create.key, as: UTF8.self)
                return "watch \(key) from \(create.startRevision) as \(create.watchID)"
            case .cancelRequest(let cancel): return "cancel \(cancel.watchID)"
            case .progressRequest: return "progress?"
            case nil: return "nothing"
            }
        }
    }

    private static func created(_ id: Int64, at revision: Int64) -> Etcdserverpb_WatchResponse {
        .with {
            $0.watchID = id
            $0.created = true
            $0.header.revision = revision
        }
    }

    private static func events(
        _ id: Int64, _ events: [(String, Int64)], isFragment: Bool = false
    ) -> Etcdserverpb_WatchResponse {
        .with {
            $0.watchID = id
            $0.fragment = isFragment
            $0.header.revision = events.last?.1 ?? 0
            $0.events = events.map { key, revision in
                .with {
                    $0.kv.key = .init(key.utf8)
                    $0.kv.modRevision = revision
                    $0.kv.version = 1
                }
            }
        }
    }

    private func subject(_ key: String, from start: Int64 = 0) -> WatchSession.Subject {
        WatchSession.Subject(keys: .key(key), start: start)
    }

    private static func refusal(_ reason: String) -> Etcdserverpb_WatchResponse {
        .with { ($0.watchID, $0.created, $0.canceled, $0.cancelReason) = (-1, true, true, reason) }
    }

    /// A session whose watch 1 of `a` is there, after revision `revision`.
    private func watching(after revision: Int64, canRenewToken: Bool = true) throws -> Transcript {
        var transcript = Transcript(session: WatchSession(canRenewToken: canRenewToken))
        transcript.note(transcript.session.opened())
        transcript.note(transcript.session.add(1, subject("a")))
        try transcript.receive(Self.created(100, at: revision))
        #expect(transcript.take() == ["→ watch a from 0 as 100", "watch 1 sees all after \(revision)"])
        return transcript
    }

    @Test func aWatchGoesOnWhereItWasOnTheNextMember() throws {
        var transcript = try watching(after: 10)
        try transcript.receive(Self.events(100, [("a", 11), ("a", 12)]))
        transcript.reconnect()
        // This member is not as far yet and repeats an event.
        try transcript.receive(Self.created(100, at: 9))
        transcript.note(transcript.session.verified(Self.header(at: 12)))
        try transcript.receive(Self.events(100, [("a", 12), ("a", 13)]))
        #expect(
            transcript.take() == [
                "watch 1: a@11 a@12 up to 12", "→ watch a from 13 as 100", "read a", "watch 1: a@13 up to 13",
            ])
    }

    @Test func aWatchThatIsAheadOfTheQuorumEnds() throws {
        var transcript = try watching(after: 10)
        transcript.reconnect()
        try transcript.receive(Self.created(100, at: 4))
        transcript.note(transcript.session.verified(Self.header(at: 5)))
        #expect(
            transcript.take().dropFirst() == [
                "read a", "→ cancel 100",
                "watch 1 ends: the cluster was restored: read the keys again, then watch from that revision on",
            ])
    }

    @Test func progressMovesAWatchThatSeesNothing() throws {
        var transcript = try watching(after: 10)
        try transcript.receive(.with { ($0.watchID, $0.header.revision) = (100, 500) })
        transcript.reconnect()
        #expect(transcript.take() == ["watch 1: nothing up to 500", "→ watch a from 501 as 100"])
    }

    @Test func aRevisionInPiecesComesWhole() throws {
        var transcript = try watching(after: 1)
        try transcript.receive(Self.events(100, [("a", 2), ("b", 3)], isFragment: true))
        try transcript.receive(Self.events(100, [("c", 3)], isFragment: true))
        try transcript.receive(Self.events(100, [("d", 3), ("e", 4)]))
        #expect(transcript.take() == ["watch 1: a@2 up to 2", "watch 1: b@3 c@3 d@3 e@4 up to 4"])
        // The stream is lost in the middle of a revision: all of it comes again.
        try transcript.receive(Self.events(100, [("f", 5)], isFragment: true))
        transcript.reconnect()
        try transcript.receive(Self.created(100, at: 5))
        try transcript.receive(Self.events(100, [("f", 5), ("g", 5)]))
        #expect(transcript.take() == ["→ watch a from 5 as 100", "watch 1: f@5 g@5 up to 5"])
    }

    @Test func aParkedWatchRestsAndGoesOn() throws {
        var transcript = try watching(after: 1)
        try transcript.receive(Self.events(100, [("a", 2)]))
        transcript.note(transcript.session.park(1))
        // What was on its way is not lost: it comes again.
        try transcript.receive(Self.events(100, [("a", 3)]))
        #expect(!transcript.session.needsStream)
        transcript.note(transcript.session.unpark(1))
        #expect(transcript.take() == ["watch 1: a@2 up to 2", "→ cancel 100", "→ watch a from 3 as 101"])
    }

    @Test(
        arguments: [
            (7, "", true, "watch 1 ends: \(Etcd.WatchCompactedError(revision: 7))"),
            (
                0, "rpc error: code = PermissionDenied desc = etcdserver: permission denied", false,
                "watch 1 ends: etcdserver: permission denied"
            ),
            (0, "etcdserver: permission denied", true, "another stream with another token"),
            (0, "etcdserver: no leader", false, "another stream"),
            (0, "etcdserver: invalid auth token", true, "another stream with another token"),
            (0, "etcdserver: user name is empty", false, "watch 1 ends: etcdserver: user name is empty"),
            (0, "", true, "watch 1 ends: etcdserver: watch canceled"),
        ] as [(Int64, String, Bool, String)])
    func aWatchThatIsRefusedWhenItIsCreatedAgainIsNotSilent(
        compacted: Int64, reason: String, canRenewToken: Bool, said: String
    ) throws {
        var transcript = try watching(after: 1, canRenewToken: canRenewToken)
        transcript.reconnect()
        var refusal = Self.refusal(reason)
        refusal.compactRevision = compacted
        try transcript.receive(refusal)
        #expect(transcript.take().dropFirst() == [said])
    }

    @Test(arguments: [("etcdserver: permission denied", 1), ("etcdserver: invalid auth token", RetryPlan.tokens)])
    func newTokensAreTriedOnlySoOften(reason: String, tokens: Int) throws {
        var transcript = try watching(after: 1)
        for _ in 0...tokens {
            transcript.reconnect()
            try transcript.receive(Self.refusal(reason))
        }
        let lines = transcript.take()
        #expect(lines.count { $0.hasSuffix("another token") } == tokens && lines.last == "watch 1 ends: \(reason)")
    }

    @Test func aServerThatNumbersByItselfGetsOneCreationAtATime() throws {
        var transcript = Transcript(session: WatchSession(canRenewToken: false))
        transcript.note(transcript.session.opened())
        for (id, key) in ["a", "b", "c"].enumerated() { transcript.note(transcript.session.add(id, subject(key))) }
        try transcript.receive(Self.created(0, at: 1))
        try transcript.receive(Self.refusal("etcdserver: permission denied"))
        try transcript.receive(Self.created(1, at: 1))
        try transcript.receive(Self.events(1, [("c", 2)]))
        #expect(
            transcript.take() == [
                "→ watch a from 0 as 100", "watch 0 sees all after 1", "→ watch b from 0 as 101",
                "watch 1 ends: etcdserver: permission denied", "→ watch c from 0 as 102", "watch 2 sees all after 1",
                "watch 2: c@2 up to 2",
            ])
    }

    @Test func aRefusalThatCouldBeOfSeveralCreationsHasThemMadeOneByOne() throws {
        var transcript = try watching(after: 1, canRenewToken: false)
        for (id, key) in [(2, "b"), (3, "c")] { transcript.note(transcript.session.add(id, subject(key))) }
        try transcript.receive(Self.refusal("etcdserver: permission denied"))
        #expect(transcript.take() == ["→ watch b from 0 as 101", "→ watch c from 0 as 102", "another stream"])
        transcript.reconnect()
        try transcript.receive(Self.created(100, at: 1))
        try transcript.receive(Self.refusal("etcdserver: permission denied"))
        #expect(
            transcript.take() == [
                "→ watch a from 2 as 100", "→ watch b from 0 as 101", "watch 2 ends: etcdserver: permission denied",
                "→ watch c from 0 as 102",
            ])
    }

    /// A running watch may have fallen behind a compaction, so it keeps its stream whatever happens to new ones.
    @Test(arguments: [
        ("etcdserver: invalid auth token", " with another token"),
        ("etcdserver: permission denied", " with another token"),
        ("mvcc: watcher range is empty", ""),
    ])
    func watchesThatNeedAnotherStreamLeaveTheRunningOnesAlone(reason: String, token: String) throws {
        var first = try watching(after: 1)
        first.canHandOver = true
        for (id, key) in [(2, "b"), (3, "c")] { first.note(first.session.add(id, subject(key))) }
        try first.receive(Self.refusal(reason))
        try first.receive(Self.created(102, at: 1))
        try first.receive(Self.events(100, [("a", 2)]))
        #expect(first.take().dropFirst(2) == ["hand over [2, 3]\(token)", "→ cancel 102", "watch 1: a@2 up to 2"])
        #expect(!first.session.takesWatches && !first.session.awaitsAnswer)

        var second = Transcript(session: WatchSession(canRenewToken: true))
        second.note(second.session.adopt(try #require(first.handover)))
        second.reconnect()
        try second.receive(Self.created(100, at: 2))
        #expect(second.take() == ["→ watch b from 0 as 100", "watch 2 sees all after 2", "→ watch c from 0 as 101"])

        first.note(first.session.park(1) + first.session.unpark(1))
        #expect(first.take() == ["→ cancel 100", "hand over [1]"])
    }

    @Test func onlyWatchesBehindTheCompactionStayWithAStalledMember() throws {
        var first = try watching(after: 1)
        for (id, key) in [(2, "b"), (3, "c")] { first.note(first.session.add(id, subject(key))) }
        try first.receive(Self.created(101, at: 9))
        _ = first.take()
        #expect(first.session.positions.map(\.next) == [2, 10])
        first.note(first.session.keepOnly(upTo: 2))
        try first.receive(Self.events(101, [("b", 10)]))
        try first.receive(Self.events(100, [("a", 11)]))
        #expect(first.take() == ["→ cancel 101", "hand over [2, 3]", "watch 1: a@11 up to 11"])
    }

    private static func header(at revision: Int) -> Etcd.ResponseHeader {
        var header = Etcd.ResponseHeader()
        header.revision = revision
        return header
    }
}
