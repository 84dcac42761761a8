import EtcdBackend
import EtcdDisk
import Testing

@testable import EtcdMVCC

/// Before a database is sent, it is held against the index.
struct StoredCheckTests {
    enum Difference: CaseIterable {
        case none
        /// As a compaction leaves it until its drops are committed.
        case surplus
        case lost
        case shortened
        case movedToAnotherRevision
        case swapped
    }

    @Test(arguments: Difference.allCases)
    func theFileMustHoldWhatTheIndexKnows(difference: Difference) throws {
        let store = try Store(backend: Backend(disk: MemoryDisk(), path: "db"))
        let backend = store.backend
        for number in 0..<50 {
            store.begin()
            store.put(key: Array("key/\(number % 20)".utf8), value: [UInt8](repeating: 7, count: number), lease: 0)
            _ = store.end()
        }
        try backend.commitNow()
        var records: [Int64: [UInt8]] = [:]
        try backend.view().forEach(fromMain: 0) { key, value in
            records[key.main] = Array(value)
            return true
        }
        switch difference {
        case .none: break
        case .surplus: records[1] = records[10]
        case .lost: records[10] = nil
        case .shortened: records[10]?.removeLast()
        case .movedToAnotherRevision: records[1] = records.removeValue(forKey: 10)
        case .swapped: (records[10], records[11]) = (records[11], records[10])
        }
        let other = try Backend(disk: MemoryDisk(), path: "db")
        for (main, value) in records.sorted(by: { $0.key < $1.key }) {
            other.appendKeyValue(RevisionKey(main: main, sub: 0), value)
        }
        try other.commitNow()

        let index = store.index.reader
        #expect((try KeyValueDigest(of: other.view()) == KeyValueDigest(of: index)) == (difference == .none))
        let reader = RangeReader(index: index, backend: other.view(), currentRevision: 51, compactedRevision: -1)
        let isSound = (try? reader.checkStored()) != nil
        #expect(isSound == (difference == .none || difference == .surplus))
    }
}
