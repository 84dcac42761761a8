import EtcdBackend
import EtcdDataDirectory
import EtcdDisk
import EtcdMVCC
import Testing

/// What a store that is to replace a member's own must have. In a history, `a` puts that key, `-a` deletes it, and `!`
/// compacts. The first change has revision 2.
@Suite struct SuccessorTests {
    private let disk = MemoryDisk()

    private func store(at path: String, _ history: String) throws -> Backend {
        try disk.createDirectory(path)
        let backend = try Backend(disk: disk, path: "\(path)/db")
        let store = try Store(backend: backend)
        for word in history.split(separator: " ") {
            if word == "!" {
                try store.compact(at: store.currentRevision)
                while store.compactionPending { _ = store.compactionStep() }
            } else {
                store.begin()
                if word.first == "-" {
                    _ = store.deleteRange(key: Array(word.dropFirst().utf8), end: nil)
                } else {
                    _ = store.put(key: Array(word.utf8), value: [1], lease: 0)
                }
                _ = store.end()
            }
            try backend.commitNow()
        }
        return backend
    }

    private func successor(with history: String) throws -> Successor {
        try store(at: "theirs", history).close()
        return try Successor(at: "theirs/db", on: disk)
    }

    @Test(
        arguments: [
            // One history, however far the successor has gone on and compacted.
            ("a b -a", "a b -a", nil), ("a b -a", "a b -a a", nil), ("a b -a", "a b -a c !", nil),
            ("a b -a", "a b -a a c !", nil), ("a b", "a b -a c !", nil),
            // The successor lacks a delete.
            ("a b -a", "a b", 4), ("a b -a", "a b c", 4), ("a b -a", "a b c d !", 4), ("a b -b -a", "a b -b", 5),
            // It has made up for that, or a later put would have overwritten it.
            ("a b -a", "a b c -a", nil), ("a b -a", "a b c -a d !", nil), ("a b -a", "a b a", nil),
        ] as [(String, String, Int64?)])
    func noDeleteIsUndone(_ own: String, _ theirs: String, _ undone: Int64?) throws {
        let backend = try store(at: "own", own)
        defer { backend.close() }
        let view = backend.view()
        let successor = try self.successor(with: theirs)
        let found = [successor.firstDifference(from: view, since: 0), successor.firstForeignWrite(in: view)]
        #expect(found == [undone, undone])
    }

    @Test(
        arguments: [
            ("a b -a c !", "a b -a c", false), ("a b -a c !", "a b -a c a d !", false), ("a b !", "a b c", false),
            // The member has lost a put that it would still show.
            ("a c", "a b c", false), ("a ! c", "a b c", false),
            // Either it has lost the put, or the successor a delete.
            ("a b -a c !", "a b c", true), ("b c d !", "a b c d", true),
        ])
    func aCompactionHidesNoDelete(_ own: String, _ theirs: String, _ isDoubtful: Bool) throws {
        let backend = try store(at: "own", own)
        defer { backend.close() }
        let successor = try self.successor(with: theirs)
        let found = successor.mayUndoCompactedDelete(of: backend)
        #expect(found == isDoubtful)
    }
}
