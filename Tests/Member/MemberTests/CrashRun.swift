import EtcdAPI
import EtcdApplier
import EtcdBolt
import EtcdDisk
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdStoreV2
import EtcdWireFormat
import TestSupport
import Testing

@testable import EtcdBackend
@testable import EtcdConsensus
@testable import EtcdMemberCore

/// One member under a random load whose power goes at random moments, and beside it what must hold. Its loop decides
/// everything, as in a server; chance decides only when time passes and which thread gets on.
///
/// Two things know what should be there: a list of the writes that were acknowledged, and a twin, a state machine that
/// never crashes and is fed the same entries.
struct CrashRun {
    private let member: SimulatedMember
    private var twin: Twin
    private var random: SplitMix64
    private let seed: UInt64
    private let log = EntryRecord()

    /// What a request that was proposed in this run would write.
    private enum Request {
        case put(key: String, value: String)
        case delete(key: String)
        case other
    }

    private struct Acknowledged {
        var revision: Int64
        var key: String
        /// Nil when the key was deleted.
        var value: String?
    }

    /// By their tickets, like `reads`.
    private var waiting: [UInt32: (id: UInt64, request: Request)] = [:]
    private var acknowledged: [Acknowledged] = []
    private var reads: [UInt32: Int64] = [:]
    private var newestAcknowledged: Int64 = 1
    private var lastTicket: UInt32 = 0
    private var lastValue = 0
    private(set) var crashes = 0
    /// How often a start found a snapshot, and how many writes were acknowledged: a run without these shows little.
    private(set) var startsFromSnapshots = 0
    var acknowledgedWrites: Int { acknowledged.count }
    private(set) var digest: UInt64 = 0xcbf2_9ce4_8422_2325

    init(seed: UInt64) throws {
        self.seed = seed
        random = SplitMix64(seed: seed)
        var sizes = SplitMix64(seed: ~seed)
        func upTo(_ bound: Int) -> Int { Int.random(in: 1...bound, using: &sizes) }
        member = try SimulatedMember(
            disk: MemoryDisk(seed: seed), seed: seed,
            arguments: [
                "--snapshot-count=\(upTo(20))", "--backend-batch-limit=\(upTo(40))", "--max-wals=\(upTo(3))",
                "--max-snapshots=\(upTo(3))",
            ])
        member.actsUnasked = true
        member.loop.pace.purge = Int64(upTo(2_000))
        member.loop.pace.compactionStep = upTo(5)
        member.loop.pace.defragmentationPiece = (bytes: 4_000, records: 10 + upTo(40))
        twin = try Twin(memberID: member.opened.memberID, clusterID: member.opened.clusterID)
        log.entries = try Self.entries(of: member)
        member.ordered = { [log] message in log.note(message.entries) }
        try member.settle()
    }

    /// The entries that the member was ordered to append, by index from 1 on.
    private final class EntryRecord {
        var entries: [Entry] = []

        func note(_ new: [Entry]) {
            guard let first = new.first else { return }
            entries.removeSubrange(Int(first.index - 1)...)
            entries += new
        }
    }

    private static func entries(of member: SimulatedMember) throws -> [Entry] {
        let log = member.consensus.log
        return try log.entries(log.firstIndex..<log.lastIndex + 1, maximumSize: .max)
    }

    // MARK: The run

    mutating func run(actions: Int) throws {
        for _ in 0..<actions { try survive { run throws in try run.act() } }
        try survive { run throws in
            run.crashes += 1; run.member.crash(random: &run.random); try run.recover()
        }
        try settleAndVerify()
        try compareFiles()
    }

    /// Runs `body`; when the power goes in it, or in what follows, the member starts again.
    private mutating func survive(_ body: (inout CrashRun) throws -> Void) throws {
        do { try body(&self) } catch {
            guard powerIsLost else { throw error }
            while true {
                crashes += 1
                member.crash(random: &random)
                if chance(8) { member.disk.faults.powerLoss = number(below: 40) + 1 }
                do {
                    try recover()
                    return
                } catch  where powerIsLost {}
            }
        }
    }

    private var powerIsLost: Bool {
        // The one operation that cannot fail otherwise.
        do { _ = try member.disk.list("") } catch { return true }
        return false
    }

    private mutating func recover() throws {
        waiting = [:]
        reads = [:]
        try member.reopen()
        if member.core.snapshotIndex > 0 { startsFromSnapshots += 1 }
        try checkLog()
        let findings = try Check.findings(in: member.core.applier.backend.database)
        #expect(findings == [], "seed \(seed): the database is damaged")
        try checkLeases()
        mix(UInt64(bitPattern: member.store.currentRevision), member.consensus.log.lastIndex)
        if chance(2) {
            member.disk.faults.powerLoss = nil
            try settleAndVerify()
        }
    }

    private mutating func act() throws {
        if chance(50) { member.disk.faults.powerLoss = number(below: 25) + 1 }
        switch number(below: 100) {
        case 0..<40: for _ in 0...number(below: 3) { propose() }
        case 40..<46: read()
        case 46..<50: member.tick()
        case 50..<58: member.now += Int64(number(below: 10))
        case 58..<70: try member.writeLog()
        case 70..<82: try member.synchronizeLog()
        case 82..<88: try member.runCommit()
        case 88..<94: try member.finishCommit()
        // Long enough for leases to run out.
        case 94: member.now += Int64(number(below: 4_000))
        case 95, 96: try member.settle()
        case 97: member.loop.defragment { _ in }
        case 98 where chance(3):
            crashes += 1
            member.crash(random: &random)
            try recover()
        default: break
        }
        member.turn()
        try follow()
    }

    // MARK: Requests

    private mutating func read() {
        lastTicket += 1
        reads[lastTicket] = newestAcknowledged
        member.take(.reads(ConsensusLoop.Reads(origin: 0, ticket: lastTicket, count: 1, arrival: 0)))
    }

    private mutating func send(_ kind: RaftRequestView.Kind, _ bytes: [UInt8], as request: Request = .other) {
        lastTicket += 1
        waiting[lastTicket] = (member.request(kind, bytes, ticket: lastTicket), request)
    }

    private mutating func propose() {
        let key = "k\(number(below: 12))"
        let lease = Int64(1 + number(below: 5))
        switch number(below: 20) {
        case 0..<8:
            let value = newValue()
            let lease = chance(3) && member.core.applier.lessor.contains(lease) ? lease : 0
            send(.put, Requests.put(key, value, lease: lease), as: .put(key: key, value: value))
        case 8..<11: send(.deleteRange, Requests.delete(key), as: .delete(key: key))
        case 11: send(.deleteRange, Requests.delete("k1", end: "k3"))
        case 12..<14: send(.txn, Requests.txn(transaction(key)))
        case 14..<16: send(.leaseGrant, Requests.grant(lease, ttl: 2 + lease))
        case 16: send(.leaseRevoke, Requests.revoke(lease))
        default:
            let revision = max(1, member.store.currentRevision - Int64(number(below: 20)))
            send(.compaction, Requests.compaction(revision, physical: chance(2)))
        }
    }

    private mutating func transaction(_ key: String) -> TxnRequest {
        let other = RequestOp.put(PutRequest(key: Array("t".utf8), value: Array(newValue().utf8)))
        let put = RequestOp.put(PutRequest(key: Array(key.utf8), value: Array(newValue().utf8)))
        let comparison = Compare(
            key: Array(key.utf8), target: .version, result: chance(2) ? .greater : .less, operand: .version(2))
        return TxnRequest(
            compare: [comparison], success: [put, other],
            failure: [.deleteRange(DeleteRangeRequest(key: Array(key.utf8))), other])
    }

    private mutating func newValue() -> String {
        lastValue += 1
        return "\(lastValue)"
    }

    // MARK: What must hold

    /// Takes in what the member gave out in its last turn.
    private mutating func follow() throws {
        if let end = member.end { throw end.error }
        let replies = try feedTwin()
        for answer in member.answers {
            let (id, request) = try #require(waiting[answer.ticket], "seed \(seed): an answer that nobody waits for")
            waiting[answer.ticket] = nil
            guard case .success(let message) = answer.reply else { continue }
            if let expected = replies[id] {
                #expect(message == expected, "seed \(seed): the twin answers otherwise")
            }
            let revision = try Etcdserverpb_PutResponse(serializedBytes: message).header.revision
            newestAcknowledged = max(newestAcknowledged, revision)
            mix(id, UInt64(bitPattern: revision))
            switch request {
            case .put(let key, let value):
                acknowledged.append(Acknowledged(revision: revision, key: key, value: value))
            case .delete(let key):
                acknowledged.append(Acknowledged(revision: revision, key: key, value: nil))
            case .other: break
            }
        }
        member.answers = []
        let view = member.store.publisher.latest()
        for (read, error) in member.answeredReads {
            guard let newest = reads.removeValue(forKey: read.ticket), error == nil else { continue }
            #expect(view.currentRevision >= newest, "seed \(seed): a read misses what was acknowledged before it")
        }
        member.answeredReads = []
    }

    /// Gives the twin the entries that the member has applied; returns the answers.
    private mutating func feedTwin() throws -> [UInt64: [UInt8]] {
        var replies: [UInt64: [UInt8]] = [:]
        twin.applier.raftTerm = member.consensus.term
        while twin.applied < member.core.appliedIndex {
            let position = Int(twin.applied)
            let entry = try #require(position < log.entries.count ? log.entries[position] : nil)
            switch twin.apply(entry, now: member.now) {
            case (let id, .message(let message))?, (let id, .whenCompacted(_, let message))?: replies[id] = message
            default: break
            }
        }
        return replies
    }

    /// After a start: what is in the log was ordered, and what was applied is there.
    private func checkLog() throws {
        let found = try Self.entries(of: member)
        #expect(member.consensus.log.lastIndex >= twin.applied, "seed \(seed): an applied entry is gone")
        for entry in found {
            let position = Int(entry.index - 1)
            let ordered = log.entries.indices.contains(position) ? log.entries[position] : nil
            #expect(entry == ordered, "seed \(seed): an entry that nobody proposed")
        }
        log.entries.removeSubrange(Int(min(UInt64(log.entries.count), member.consensus.log.lastIndex))...)
    }

    private func checkLeases() throws {
        var attached: [Int64: Set<[UInt8]>] = [:]
        _ = try member.store.range(key: [0], end: [0]) { pair in
            guard let view = try? KeyValueView(pair.encoded), view.lease != 0 else { return }
            attached[view.lease, default: []].insert([UInt8](view.key))
        }
        let lessor = member.core.applier.lessor
        for lease in lessor.leases() {
            let keys = try lessor.timeToLive(id: lease, now: member.now, keys: true).keys
            #expect(Set(keys) == attached.removeValue(forKey: lease) ?? [], "seed \(seed): lease \(lease)")
        }
        #expect(attached.isEmpty, "seed \(seed): keys hang on leases that do not exist")
    }

    private mutating func settleAndVerify() throws {
        try member.settle()
        read()
        try member.settle()
        let isAnswered = member.answeredReads.contains { $0.reads.ticket == lastTicket && $0.error == nil }
        #expect(isAnswered, "seed \(seed): a read is not answered")
        try follow()
        let store = member.store
        #expect(store.currentRevision >= newestAcknowledged, "seed \(seed): the revision went back")
        for write in acknowledged where write.revision >= store.compactedRevision {
            var value: String?
            _ = try store.range(key: Array(write.key.utf8), end: nil, revision: write.revision) { pair in
                value = (try? KeyValueView(pair.encoded)).map { String(decoding: $0.value, as: UTF8.self) }
            }
            #expect(value == write.value, "seed \(seed): \(write.key) at revision \(write.revision)")
        }
        try checkLeases()
        let lessor = member.core.applier.lessor
        #expect(lessor.leases().sorted() == twin.applier.lessor.leases().sorted(), "seed \(seed)")
        let own = try store.view().hashByRevision(0)
        let expected = try twin.applier.store.view().hashByRevision(0)
        #expect(own == expected, "seed \(seed): the twin has other contents")
        mix(UInt64(own.hash), UInt64(bitPattern: own.currentRevision))
    }

    /// When both have done all their work the files hold the same.
    private mutating func compareFiles() throws {
        try member.finishCompaction()
        try member.commitNow()
        let applier = twin.applier
        // The twin has no Raft to know it from.
        applier.save(member.core.confState)
        while applier.store.compactionStep() {}
        try applier.backend.commitNow()
        let own = try member.core.applier.backend.snapshot().hash()
        let expected = try applier.backend.snapshot().hash()
        #expect(own == expected, "seed \(seed): the files differ")
        mix(UInt64(own), UInt64(crashes))
    }

    // MARK: Chance

    private mutating func number(below bound: Int) -> Int { Int.random(in: 0..<bound, using: &random) }

    private mutating func chance(_ one: Int) -> Bool { number(below: one) == 0 }

    private mutating func mix(_ numbers: UInt64...) {
        for number in numbers { digest = (digest ^ number) &* 0x0000_0100_0000_01b3 }
    }
}

/// A state machine on a disk that never fails.
struct Twin {
    let applier: Applier
    private(set) var applied: UInt64 = 0

    init(memberID: UInt64, clusterID: UInt64) throws {
        let disk = MemoryDisk()
        try disk.createDirectory("twin")
        let backend = try Backend(disk: disk, path: "twin/db")
        applier = try Applier(
            backend: backend, store: try Store(backend: backend),
            lessor: Lessor(configuration: LeaseConfiguration(), storage: TwinLeases(backend)),
            cluster: Cluster(id: clusterID), keyTree: KeyTree(), memberID: memberID)
    }

    mutating func apply(_ entry: Entry, now: Int64) -> (UInt64, Applier.Reply)? {
        applied = entry.index
        guard entry.type == .normal else {
            if let change = try? ConfigurationChange(decoding: entry.data) {
                _ = applier.applyConfigurationChange(change, entry: entry)
            }
            return nil
        }
        return applier.apply(entry, now: now).map { ($0.requestID, $0.reply) }
    }
}

private final class TwinLeases: LeaseStorage {
    private let backend: Backend

    init(_ backend: Backend) { self.backend = backend }

    func put(id: Int64, record: [UInt8]) { backend.put(.lease, LeaseRecord.key(of: id), record) }

    func delete(id: Int64) { backend.delete(.lease, LeaseRecord.key(of: id)) }
}
