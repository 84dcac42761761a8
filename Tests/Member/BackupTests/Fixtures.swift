import EtcdDataDirectory
import EtcdLineage
import EtcdObjectStore
import EtcdRaftMessages

@testable import EtcdBackup

final class MemoryStore: ObjectStore, @unchecked Sendable {
    var objects: [String: [UInt8]] = [:]
    var isAway = false
    var losesResponses = false
    var creations = 0
    var afterCreation: () -> Void = {}
    var refused: [String: ObjectStoreError.Kind] = [:]

    private func call() throws(ObjectStoreError) { if isAway { throw ObjectStoreError(.transient, "away") } }

    func create(_ name: String, _ bytes: [UInt8]) throws(ObjectStoreError) -> Creation {
        try call()
        creations += 1
        guard objects[name] == nil else { return .exists }
        objects[name] = bytes
        afterCreation()
        return losesResponses ? .unknown(ObjectStoreError(.transient, "lost")) : .created
    }

    func upload(_ name: String) -> any ObjectUpload { Upload(self, name) }

    func open(_ name: String) throws(ObjectStoreError) -> (any ByteSource)? {
        try call()
        if let kind = refused[name] { throw ObjectStoreError(kind, "refused") }
        return objects[name].map { ArraySource($0) }
    }

    func list(prefix: String, after: String?, limit: Int) throws(ObjectStoreError) -> ObjectPage {
        try call()
        let names = objects.keys.filter { $0.hasPrefix(prefix) && $0 > after ?? "" }.sorted()
        return ObjectPage(
            objects: names.prefix(limit).map { .init(name: $0, size: objects[$0]?.count ?? 0) },
            hasMore: names.count > limit)
    }

    func delete(_ name: String) { objects[name] = nil }
    func cancel() {}

    private final class Upload: ObjectUpload {
        let (store, name): (MemoryStore, String)
        var bytes: [UInt8] = []

        init(_ store: MemoryStore, _ name: String) { (self.store, self.name) = (store, name) }
        func write(_ more: ArraySlice<UInt8>) { bytes += more }
        func commit() throws(ObjectStoreError) -> Creation { try store.create(name, bytes) }
        func abandon() {}
    }
}

extension Lineage {
    /// One leader's entries. Those with the same `name` are one history.
    init(_ name: Character, through last: UInt64) {
        self.init(origin: Lineage.empty)
        for index in 1...last { note(Entry(term: 2, index: index, data: Array(name.utf8))) }
    }
}

/// Shippers around one store, on one monotonic clock. All are of the cluster 1.
final class Site {
    final class Member {
        let journal: BackupJournal
        var shipper: Shipper
        var isLeader: Bool
        var hasQuorum = true
        var term: UInt64 = 2
        var history = Lineage(origin: Lineage.empty)

        init(_ pace: BackupPace, isLeader: Bool, seed: UInt64) {
            journal = BackupJournal(pace: pace, now: 0) { 1 }
            self.isLeader = isLeader
            var last = seed << 32
            shipper = Shipper(journal: journal, pace: pace, clusterID: 1, suffix: "") {
                last += 1
                return last
            }
        }
    }

    let store = MemoryStore()
    var archive: BackupArchive { BackupArchive(store: store, codec: PlainCodec()) }
    /// The snapshot of a database without bytes, which is its SHA-256.
    static let emptySnapshot = [
        0xe3b0_c442_98fc_1c14, 0x9afb_f4c8_996f_b924, 0x27ae_41e4_649b_934c, 0xa495_991b_7852_b855 as UInt64,
    ].flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
    var pace = BackupPace()
    private(set) var now: Int64 = 0
    private var members: UInt64 = 0

    func member(leads: Bool = false) -> Member {
        members += 1
        return Member(pace, isLeader: leads, seed: members)
    }

    /// Each letter is an entry.
    func apply(_ letters: String, on members: Member...) {
        for member in members {
            for letter in letters.utf8 {
                let index = member.journal.status.index + 1
                let entry = Entry(term: member.term, index: index, data: [letter])
                member.history.note(entry)
                member.journal.record(entry, revision: Int64(index), history: member.history, now: now) { _ in nil }
            }
        }
    }

    /// Lets `members` work for so many seconds.
    func run(_ seconds: Int, _ members: Member...) {
        for _ in 0..<seconds * 10 {
            now += 100
            for member in members {
                var status = member.journal.status
                status.isLeader = member.isLeader
                member.journal.note(
                    status, history: member.history, commit: (status.index, member.term), electionTimeout: 1_000,
                    now: now)
                while let action = member.shipper.next(now: now) { perform(action, of: member) }
            }
        }
    }

    func perform(_ action: Shipper.Action, of member: Member) {
        switch action {
        case .confirm: member.shipper.finish(.confirmed(member.hasQuorum), now: now)
        case .store(let request): member.shipper.finish(archive.perform(request), now: now)
        }
    }

    /// The entries of each line, after the index at which it begins.
    func lines() throws -> [String] {
        try archive.lineNumbers().map { number in
            let line = try archive.line(number)
            var walk = LogWalk(archive, line, after: line.opening.end.index)
            var letters: [UInt8] = []
            _ = try walk.run(archive.files(of: line)) {
                letters += $0.data
                return true
            }
            return "\(line.opening.end.index):" + String(decoding: letters, as: UTF8.self)
        }
    }
}
