import EtcdAPI
import EtcdBackend
import EtcdMembership
import EtcdRaftMessages
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// Runs a script against the two loops of member a and compares their orders with what the script says.
///
/// A script is a row of steps with an empty line between them: what happens, `----`, and what the loops order for it. Nothing is
/// carried out before the script says so, neither on the disks nor at the other members. A turn, in which the loops exchange their reports once, has up to three
/// lines: `send` for other members and the log, `then` for responses and other work, and `store` for a commit.
///
/// | command | what happens |
/// | --- | --- |
/// | `put a 1`, `grant 7 300`, `revoke 7`, `compact 5` | a client's request for the log; leases have an id and seconds |
/// | `read x`, `renew 7` | a linearizable read, called x; a renewal of a lease |
/// | `log` | the log has everything on disk that was ordered so far |
/// | `backend` | the backend's thread has carried out everything that was ordered so far |
/// | `b` | member b gets its messages, writes what they bring to its disk, and answers |
/// | `wait 250` | milliseconds pass, and nobody answers; what the others are sent again meanwhile is not shown |
/// | `pass 250` | milliseconds pass with everybody answering; what is ordered meanwhile is not shown |
/// | `pause 250` | milliseconds pass in which the member does not run |
/// | `lose` | the messages on their way to the others are lost, and nobody is told |
/// | `behind` | the others write more than their log keeps, and a gets none of it; then their snapshot comes |
/// | `limit 100` | so many requests may wait for the log |
/// | `defragment x` | a client, called x, asks for a defragmentation |
/// | `remove a` | a client asks to remove the member |
/// | `fail` | the log's disk refuses a write |
/// | `finish` | the member stops; no turn follows |
///
/// Heartbeats are shown only when reads wait for their answers.
final class LoopTranscript {
    let own: SimulatedMember
    let others: [SimulatedMember]
    let loop: MemberLoop
    let raftLoop: ConsensusLoop
    private let work: BackendWork
    private var now: Int64
    private var events: [MemberLoop.Event] = []
    private var raftEvents: [ConsensusLoop.Event] = []
    private var log: [LogBatch.Order] = []
    private var backend: [BackendWork.Order] = []
    /// Messages that have not arrived, by receiver.
    private var mail: [UInt64: [Message]] = [:]
    private var snapshotsReceived = 0
    private var names: [UInt32: String] = [:]
    private var lines: [String] = []
    private var isWaiting = false
    private var hasEnded = false
    /// The errands that were ordered and are not done.
    private(set) var errands: [Errand] = []
    private(set) var raftErrands: [ConsensusErrand] = []
    /// What the current turn has ordered, for its first line and for its second.
    private var sent: [String] = []
    private var orders: [String] = []

    /// A cluster at rest of so many members, led by a or by another one. The last two are ``StageLimits``.
    init(
        members: Int = 3, leader: String = "a", arguments: [String] = [], unapplied: Int? = nil, uncommitted: Int? = nil
    ) throws {
        var thresholds = MemberThresholds()
        thresholds.stages = .small(unapplied: unapplied, uncommitted: uncommitted)
        let names = ["a", "b", "c"].prefix(members)
        let cluster = names.enumerated().map { "\($1)=http://127.0.0.1:\($0 + 1)" }.joined(separator: ",")
        let all = try names.enumerated().map { index, name in
            try SimulatedMember(
                name: name, cluster: cluster, seed: UInt64(index + 1), arguments: arguments, thresholds: thresholds)
        }
        own = all[0]
        others = Array(all.dropFirst())
        now = own.now
        own.actsUnasked = true
        (loop, raftLoop, work) = (own.loop, own.raftLoop, own.work)
        try rest()
        let first = try #require(all.first { $0.configuration.name == leader })
        if members > 1 { first.consensus.campaign() }
        try rest()
        if first !== own { first.decideClusterVersion(all.map { _ in .server }, now: now) }
        // Until the member has told of itself and everything is committed.
        try pass(1_000)
        try #require(own.consensus.leader == first.core.settings.memberID && own.core.applier.backend.hasCommittedAll)
        lines = []
    }

    /// Runs `script` and records an issue with the actual transcript when it differs.
    func check(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
        var actual: [String] = []
        for step in script.split(separator: "\n\n") {
            let commands = step.split(separator: "\n").prefix { $0 != "----" }.map(String.init)
            for command in commands { try run(command.split(separator: " ").map(String.init)) }
            if !hasEnded { try turn() }
            actual.append((commands + ["----"] + lines).joined(separator: "\n"))
            lines = []
            isWaiting = false
        }
        let text = actual.joined(separator: "\n\n")
        if text != script { Issue.record("the transcript is now:\n\(text)\n", sourceLocation: sourceLocation) }
    }

    /// Runs one step of a script, and returns the answers to clients in it.
    @discardableResult
    func play(_ commands: [String]) throws -> [String] {
        for command in commands { try run(command.split(separator: " ").map(String.init)) }
        if !hasEnded { try turn() }
        defer { lines = [] }
        let orders = lines.flatMap { $0.drop { $0 != " " }.dropFirst().split(separator: ", ") }
        return orders.filter { $0.hasPrefix("answer") }.map(String.init)
    }

    /// Ends all open errands with what `outcome` says, and returns the answers to clients that follow.
    @discardableResult
    func finishErrands(_ outcome: (Errand.Work) -> Errand.Outcome) throws -> [String] {
        let open = errands
        errands = []
        for errand in open { loop.finishErrand(errand.ticket, outcome(errand.work)) }
        return try play([])
    }

    /// The same for those of Raft's loop.
    @discardableResult
    func finishRaftErrands(with outcome: ConsensusErrand.Outcome) throws -> [String] {
        raftEvents += exchange(&raftErrands, with: []).map { .errandDone(ticket: $0.ticket, outcome) }
        return try play([])
    }

    // MARK: What happens

    private func run(_ words: [String]) throws {
        let name = words.joined(separator: " ")
        func number(_ index: Int) throws -> Int64 { try #require(Int64(words[index]), "\(name)") }
        switch words[0] {
        case "put": propose(.put, Requests.put(words[1], words[2]), name, cost: words[2].utf8.count)
        case "grant": propose(.leaseGrant, Requests.grant(try number(1), ttl: try number(2)), name)
        case "revoke": propose(.leaseRevoke, Requests.revoke(try number(1)), name)
        case "compact": propose(.compaction, Requests.compaction(try number(1), physical: true), name)
        case "read":
            raftEvents.append(.reads(ConsensusLoop.Reads(origin: 0, ticket: ticket(name), count: 1, arrival: 0)))
        case "renew":
            let reply = Renewal.Reply.client(origin: 0, ticket: ticket(name))
            raftEvents.append(.renewals([Renewal(lease: try number(1), caller: nil, reply: reply)]))
        case "log": try writeLog()
        case "backend": try workOnBackend()
        case "wait": try wait(try number(1))
        case "pause": now += try number(1)
        case "pass":
            let shown = lines
            try pass(try number(1))
            lines = shown
        case "lose": mail = [:]
        case "behind": try fallBehind()
        case "limit": raftLoop.pace.maximumWaiting = Int(try number(1))
        case "defragment": loop.defragment { [unowned self] in answer(name, $0) }
        case "remove":
            let id = try #require(member(words[1])).core.settings.memberID
            let reply = Self.reply { [unowned self] (result: ConsensusRequest.Members) in
                if case .failure(let error) = result { answer(name, error.clientError) } else { answer(name, nil) }
            }
            raftEvents.insert(.request(.changeMembers(.remove(id), reply)), at: 0)
        case "fail":
            raftEvents.append(
                .request(.diskFailed(Self.reply { [unowned self] in orders.append("the process may end") })))
        case "finish":
            for event in events { loop.take(event) }
            for event in raftEvents { raftLoop.take(event) }
            carryOut(loop.finish())
            raftLoop.take(.applied(loop.takeReport()))
            carryOut(raftLoop.finish())
            lines += orders.map { "finish: \($0)" }
            orders = []
            hasEnded = true
        default: try deliver(to: try #require(member(words[0]), "there is no command \(name)"))
        }
    }

    /// All is one thread here.
    private static func reply<Value>(_ body: @escaping (Value) -> Void) -> ConsensusRequest.Reply<Value> {
        nonisolated(unsafe) let body = body
        return { body($0) }
    }

    private func member(_ name: String) -> SimulatedMember? {
        ([own] + others).first { $0.configuration.name == name }
    }

    private func ticket(_ name: String) -> UInt32 {
        let ticket = UInt32(names.count)
        names[ticket] = name
        return ticket
    }

    private func propose(_ kind: RaftRequestView.Kind, _ request: [UInt8], _ name: String, cost: Int = 0) {
        let id = own.core.nextRequestID()
        let entry = request.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: id) }
        let proposal = ConsensusLoop.Proposal(id: id, kind: kind, entry: entry, cost: cost, ticket: ticket(name))
        raftEvents.append(.proposals(ConsensusLoop.Proposals(origin: 0, proposals: [proposal], arrival: 0)))
    }

    private func writeLog() throws {
        let batch = try LogBatch(log, to: own.opened.log, own.opened.snapshots)
        log = []
        if batch.mustSynchronize { try own.opened.log.synchronize() }
        batch.finish(own.opened.log)
        if !batch.appended.isEmpty { raftEvents.append(.appended(batch.appended)) }
        for record in batch.records {
            try record.write(to: own.opened.log)
            events.append(.snapshotSaved(record.snapshot))
        }
    }

    private func workOnBackend() throws {
        let orders = backend
        backend = []
        for order in orders { try work.carryOut(order, reached: { _ in }, tell: { events.append($0) }) }
        while let defragmentation = work.defragmentation {
            guard case .success? = try work.stepDefragmentation() else { continue }
            let report = DefragmentationReport(nanoseconds: 0, pauseNanoseconds: 0, longestStepNanoseconds: 0)
            events.append(.defragmented(defragmentation, .done(report)))
        }
    }

    private func deliver(to member: SimulatedMember) throws {
        let id = member.core.settings.memberID
        member.now = now
        for message in mail.removeValue(forKey: id) ?? [] { member.step(message) }
        try member.settle()
        send(member.messages)
        member.messages = []
        // The databases of snapshots take a way of their own.
        for (message, database) in member.snapshots where message.to == own.core.settings.memberID {
            try own.receiveSnapshot(message, database)
            snapshotsReceived += 1
            member.core.reportSnapshot(to: message.to, succeeded: true)
        }
        member.snapshots = []
    }

    private func send(_ messages: [Message]) {
        for message in messages {
            if message.to == own.core.settings.memberID {
                raftEvents.append(.messages([message]))
            } else {
                mail[message.to, default: []].append(message)
            }
        }
    }

    private func fallBehind() throws {
        let leader = try #require(others.first { $0.consensus.isLeader })
        for number in 0..<10 { leader.put("k\(number)", "1") }
        repeat {
            for member in others { try deliver(to: member) }
        } while others.contains {
            mail[$0.core.settings.memberID] != nil
        }
        raftEvents = []
        try leader.commitNow(withSnapshot: true)
        let shown = lines
        while snapshotsReceived == 0 {
            leader.consensus.tick()
            try turn()
            try writeLog()
            try turn()
            try deliver(to: leader)
        }
        lines = shown
    }

    private func wait(_ milliseconds: Int64) throws {
        isWaiting = true
        let end = now + milliseconds
        while now < end {
            now = min(end, now + SimulatedMember.heartbeat)
            if now < end { try turn() }
        }
    }

    private func pass(_ milliseconds: Int64) throws {
        let end = now + milliseconds
        while now < end {
            now = min(end, now + SimulatedMember.heartbeat)
            try rest()
        }
    }

    /// Everybody goes on until there is nothing left to do.
    private func rest() throws {
        repeat {
            try turn()
            try writeLog()
            try workOnBackend()
            for member in others { try deliver(to: member) }
        } while !(events.isEmpty && raftEvents.isEmpty && log.isEmpty && backend.isEmpty && mail.isEmpty)
    }

    // MARK: Turns

    /// One turn, and those that are due at once after it.
    private func turn() throws {
        repeat {
            raftTurn()
            loop.wake(at: now)
            for event in exchange(&events, with: []) { loop.take(event) }
            if let end = loop.advance().end { sent.append("end: \(end.what)") }
            carryOut(loop.settle())
            raftEvents.append(.applied(loop.takeReport()))
            raftTurn()
            show("send", exchange(&sent, with: []))
            show("then", exchange(&orders, with: []))
            if let commit = loop.nextCommit() {
                backend.append(.commit(commit.job, commit.plan))
                show("store", [commit.plan == nil ? "commit" : "commit and snapshot"])
            }
            if loop.compactIfDue() { loop.compactionStepped(until: now) }
        } while loop.deadline == 0 || raftLoop.deadline == 0 || !events.isEmpty
    }

    private func raftTurn() {
        raftLoop.wake(at: now)
        for event in exchange(&raftEvents, with: []) { raftLoop.take(event) }
        carryOut(raftLoop.turn())
    }

    private func show(_ label: String, _ orders: [String]) {
        if !orders.isEmpty { lines.append("\(label): " + orders.joined(separator: ", ")) }
    }

    private func answer(_ name: String, _ error: EtcdError?) {
        orders.append("answer \(name)" + (error.map { " (\($0))" } ?? ""))
    }

    private func carryOut(_ given: ConsensusLoop.Orders) {
        for message in given.messages {
            let receiver = others.first { $0.core.settings.memberID == message.to }?.configuration.name ?? "nobody"
            if !isWaiting, let text = Self.text(message) { sent.append("\(text) to \(receiver)") }
        }
        send(given.messages)
        for message in given.appends { sent.append("\(Self.text(message) ?? "state") to the log") }
        log += given.appends.map { .append($0) }
        for record in given.records {
            sent.append("record of a snapshot to the log")
            log.append(.record(record))
        }
        if let report = given.report { events.append(.raft(report)) }
        for answer in given.answers.byOrigin.joined() {
            if case .failure(let error) = answer.reply {
                self.answer(names[answer.ticket] ?? "", error)
            } else {
                self.answer(names[answer.ticket] ?? "", nil)
            }
        }
        for (reads, error) in given.reads { answer(names[reads.ticket] ?? "", error) }
        for renewal in given.renewals {
            orders.append("answer \(names[renewal.ticket] ?? "") (\(renewal.outcome))")
        }
        for errand in given.errands {
            switch errand.work {
            case .ask(_, .leases(let questions), _):
                orders.append("ask about leases " + questions.map { "\($0.lease)" }.joined(separator: " "))
            case .ask(_, .unfit, _): break
            case .ask(_, let question, _): orders.append("ask for \(question)")
            default: break
            }
        }
        raftErrands += given.errands
        for body in given.replies { body() }
        if given.stopsAsRemoved { orders.append("stop") }
    }

    private func carryOut(_ given: MemberLoop.Orders) {
        for work in given.backendWork {
            switch work {
            case .restore: orders.append("open the leader's snapshot")
            case .compareSnapshot: orders.append("compare the leader's snapshot")
            case .defragment: orders.append("defragment")
            default: continue
            }
            backend.append(work)
        }
        for case .ask(_, let question, _) in given.errands.map(\.work) { orders.append("ask for \(question)") }
        errands += given.errands
        for body in given.replies + given.callbacks { body() }
        if let end = given.end { orders.append("end: \(end.what)") }
        if !given.asksVersions.isEmpty { events.append(.versions(given.asksVersions.map { _ in .server })) }
    }

    /// What a message brings; nil for a heartbeat that nobody waits for.
    private static func text(_ message: Message) -> String? {
        switch message.type {
        case .heartbeat: message.context.isEmpty ? nil : "heartbeat"
        case .heartbeatResponse: nil
        case .append, .storageAppend:
            if message.snapshot?.isEmpty == false {
                "snapshot"
            } else if message.entries.isEmpty {
                message.type == .append ? "commit index" : "state"
            } else {
                message.entries.map(text).joined(separator: " and ")
            }
        default: "\(message.type)"
        }
    }

    private static func text(_ entry: Entry) -> String {
        guard entry.type == .normal else { return "change of members" }
        let kind = entry.data.withUnsafeBytes { try? RaftRequestView($0).kind }
        return kind.map { "\($0)" } ?? "empty entry"
    }
}
