import EtcdRaft
import EtcdRaftMessages
import Foundation

/// Ties Raft to the storage, the network and the store. One thread calls it, and calls `work()` after anything else.
final class Member {
    typealias Answer = (_ status: Int, _ text: String) -> Void

    /// Entries between two snapshots: few, so that you can watch it happen. etcd has 10,000.
    private static let snapshotInterval: UInt64 = 20
    /// Raft may lose a proposal or a read without a word, so each request has a timeout.
    private static let requestTicks = 30

    private struct Request {
        var answer: Answer
        var ticksLeft = Member.requestTicks
        /// Of a read: its key, and the entry that must be applied first, once that is known.
        var key = ""
        var readIndex = UInt64.max
    }

    private let id: UInt64
    private let node: RawNode
    private let storage: Storage
    private let peers: Peers
    /// Where the members are that the store does not know yet. One that is behind must be able to answer a leader that is new to it.
    private var addresses: [UInt64: String]
    private var store = Store()
    private var confState = ConfState()
    private var applied: UInt64 = 0
    private var snapshotIndex: UInt64 = 0
    private var requests: [UInt64: Request] = [:]

    var isRemoved: Bool { store.removed.contains(id) }

    /// - Parameter joins: whether the cluster exists already. Such a member begins empty, and waits for the leader.
    init(id: UInt64, directory: String, addresses: [UInt64: String], joins: Bool, peers: Peers) throws {
        self.id = id
        self.peers = peers
        self.addresses = addresses
        storage = try Storage(directory: directory)
        let snapshot = try storage.memory.snapshot()
        var configuration = Configuration(id: id, electionTicks: 10, heartbeatTicks: 1) { Int.random(in: 0..<$0) }
        // Raft hands out the committed entries after this one again.
        configuration.applied = snapshot.metadata.index
        configuration.preVote = true
        configuration.checkQuorum = true
        configuration.stepDownOnRemoval = true
        node = try RawNode(configuration, storage: storage.memory)
        if !snapshot.isEmpty { try restore(snapshot) }
        if storage.memory.lastIndex == 0 && !joins {
            // These become the first entries, so all members must list them in the same order.
            let members = addresses.sorted { $0.key < $1.key }
            node.bootstrap(members.map { BootstrapMember(id: $0.key, context: Array($0.value.utf8)) })
        }
    }

    // MARK: What comes in

    func tick() {
        node.tick()
        for (number, request) in requests {
            requests[number]?.ticksLeft -= 1
            if request.ticksLeft == 0 { answer(number, 503, "timed out; a write may still be applied") }
        }
    }

    func receive(_ message: Message, from address: String) {
        guard message.to == id, !message.type.isLocal, !LocalThread.isLocal(message.from) else { return }
        addresses[message.from] = address
        // Raft copes with lost messages, so one that it refuses needs no care.
        try? node.step(message)
    }

    func put(_ key: String, _ value: String, _ answer: @escaping Answer) {
        begin(Request(answer: answer)) {
            try node.propose([Array(JSONEncoder().encode(Put(request: $0, key: key, value: value)))])
        }
    }

    func change(_ type: ConfigurationChangeType, _ member: UInt64, address: String, _ answer: @escaping Answer) {
        begin(Request(answer: answer)) {
            try node.proposeConfigurationChange(
                ConfigurationChange(id: $0, type: type, nodeID: member, context: Array(address.utf8)))
        }
    }

    /// A linearizable read. This member's store may be behind, so the leader is asked how far it must be.
    func get(_ key: String, _ answer: @escaping Answer) {
        begin(Request(answer: answer, key: key)) { number in
            guard node.leader != 0 else { return self.answer(number, 503, "no leader") }
            node.readIndex(Array(String(number).utf8))
        }
    }

    private func begin(_ request: Request, _ ask: (_ number: UInt64) throws -> Void) {
        let number = UInt64.random(in: 1...UInt64.max)
        requests[number] = request
        do { try ask(number) } catch { answer(number, 503, "\(error)") }
    }

    private func answer(_ number: UInt64, _ status: Int, _ text: String) {
        requests.removeValue(forKey: number)?.answer(status, text)
    }

    // MARK: What follows from it

    /// Does what Raft asks for. After an error the member must stop: it no longer knows what is on its disk.
    func work() throws {
        if let damage = node.damage { throw damage }
        while node.hasReady {
            let ready = node.ready()
            // A message promises what is stored here, such as a vote, so none may leave earlier.
            try storage.save(ready)
            let deliveries = ready.messages.map {
                ($0, peers.send($0, to: store.members[$0.to] ?? addresses[$0.to]))
            }
            if let snapshot = ready.snapshot {
                try restore(snapshot)
                log("received a snapshot at \(applied)")
            }
            let membersBefore = confState
            for entry in ready.committedEntries { try apply(entry) }
            // A new member refuses a snapshot that does not list it, so a change of members needs a new one.
            if applied >= snapshotIndex + Self.snapshotInterval || confState != membersBefore {
                try storage.takeSnapshot(Array(JSONEncoder().encode(store)), at: applied, confState: confState)
                snapshotIndex = applied
            }
            answerReads(ready.readStates)
            if ready.softState?.role == .leader { log("leads in term \(node.term)") }
            node.advance()
            for (message, isSent) in deliveries {
                if !isSent { node.reportUnreachable(message.to) }
                // Until it hears this, the leader sends that member nothing else.
                if message.type == .snapshot { node.reportSnapshot(message.to, succeeded: isSent) }
            }
        }
    }

    private func apply(_ entry: Entry) throws {
        applied = entry.index
        if entry.type == .configurationChange {
            var change = try ConfigurationChange(decoding: entry.data)
            let isAccepted = store.apply(change)
            // Raft is told of a refused change, too, as one that names nobody.
            if !isAccepted { change.nodeID = 0 }
            confState = try node.applyConfigurationChange(change.asV2)
            answer(change.id, isAccepted ? 200 : 409, isAccepted ? "OK" : "the id is taken, unknown, or the last one")
        } else if !entry.data.isEmpty {
            // The empty entries are Raft's own: each new leader begins with one.
            let put = try JSONDecoder().decode(Put.self, from: Data(entry.data))
            store.values[put.key] = put.value
            answer(put.request, 200, "OK")
        }
    }

    private func answerReads(_ states: [ReadState]) {
        for state in states {
            if let number = UInt64(String(decoding: state.context, as: UTF8.self)) {
                requests[number]?.readIndex = state.index
            }
        }
        for (number, request) in requests where request.readIndex <= applied {
            let value = store.values[request.key]
            answer(number, value == nil ? 404 : 200, value ?? "no such key")
        }
    }

    private func restore(_ snapshot: Snapshot) throws {
        store = try JSONDecoder().decode(Store.self, from: Data(snapshot.data))
        confState = snapshot.metadata.confState
        (applied, snapshotIndex) = (snapshot.metadata.index, snapshot.metadata.index)
    }

    func log(_ text: String) { FileHandle.standardError.write(Data("member \(id) \(text)\n".utf8)) }
}
