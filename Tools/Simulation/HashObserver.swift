import EtcdMVCC

/// Holds the hashes of each compaction against each other, whenever and however often members make them.
final class HashObserver {
    private struct Span: Hashable {
        var from: Int64
        var to: Int64
    }

    private let recorder: Recorder
    private var hashes: [Span: UInt32] = [:]

    init(recorder: Recorder) {
        self.recorder = recorder
    }

    /// A member has applied a compaction at `revision`; `view` shows its store before that.
    func compacted(_ view: StoreView, at revision: Int64, on process: MemberProcess) {
        if process.machine.isInjured { return }
        process.checkUsage(of: view)
        let machine = process.machine.number
        do {
            let found = try view.hashByRevision(revision)
            var joined = (process.makes(.hashesCompactedIndex) ? process.core.applier.store.publisher.latest() : view)
                .hashes
            joined.batch = 1 << (4 * machine)
            let isSame = try joined.hash(at: revision) == found
            recorder.check(isSame, "m\(machine) has another hash in its index than in its file")
            // In chunks, on some members from views that have the compaction.
            let (latest, isOvertaken) = (process.core.applier.store.publisher.latest(), machine % 2 == 1)
            var chunked = try view.hashes.hashOfFile(at: revision, chunk: 300) { isOvertaken ? latest : view }
            if process.makes(.hashesAcrossCompaction), chunked == nil { chunked = try? latest.hashByRevision(revision) }
            recorder.check(chunked == found || isOvertaken && chunked == nil, "m\(machine) has another hash in chunks")
            let hash = process.spoilt(found, of: view)
            guard let other = hashes.updateValue(hash, forKey: Span(from: found.compactRevision, to: revision)) else {
                return
            }
            recorder.note(.compactionHashesCompared, machine, UInt64(hash))
            recorder.check(other == hash, "m\(machine) has another hash of the compaction at \(revision) than others")
        } catch {
            recorder.violate("m\(machine) cannot hash its store: \(error)")
        }
    }
}
