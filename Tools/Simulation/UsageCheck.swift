import EtcdApplier
import EtcdMVCC
import EtcdUsage
import EtcdWireFormat

extension MemberProcess {
    /// What `du` and `history` get from this member's index is what the model says, however small the pages are.
    func checkUsage(of view: StoreView) {
        let model = world.observer.model
        guard !machine.isInjured, view.currentRevision <= model.revision else { return }
        var random = SimulationRandom(seed: UInt64(view.currentRevision) &* 31 &+ UInt64(machine.number))
        let compacted = view.compactedRevision
        let revision = max(compacted, 1, view.currentRevision - random.pick([0, 0, 1, 20]))
        var request = InspectionRequest(key: [0], rangeEnd: [0], revision: Int(revision))
        request.grouping = Grouping(under: [], depth: 1, separator: random.pick(Array("/1".utf8)))
        request.limit = random.pick([0, 1, 5])
        let step = random.pick([1, 30, UsageQuery.stepRevisions])
        do {
            var expected: [[UInt8]: Usage] = [:]
            for key in model.versions.keys.sorted() {
                let (kept, bytes) = (model.keptVersions(of: key, after: compacted, through: revision), Array(key.utf8))
                world.recorder.check(
                    try view.lastChange(of: bytes, through: revision) == kept.last?.revision,
                    "m\(machine.number) has another last change of \(key) at \(revision) than the model")
                let name = bytes.withUnsafeBytes { request.grouping.row(of: $0, Usage()).name }
                for (index, version) in kept.enumerated() {
                    let size = version.storedBytes(key: key)
                    let isLive = index == kept.count - 1 && version.value != nil
                    expected[name, default: Usage()] +=
                        isLive ? Usage(keys: 1, liveBytes: size) : Usage(revisions: 1, historyBytes: size)
                }
            }
            var found: [[UInt8]: Usage] = [:]
            while true {
                let page = try UsagePage(decoding: UsageQuery.run(request, on: view, step: step).encoded)
                for row in page.rows { found[row.name, default: Usage()] += row.usage }
                guard let next = page.next else { break }
                request.key = next
            }
            world.recorder.check(
                found == expected, "m\(machine.number) has another usage at \(revision) than the model")
        } catch {
            world.recorder.violate("m\(machine.number) cannot tell its usage: \(error)")
        }
    }
}

extension KeyValueModel {
    /// A compaction keeps the version that was current then, unless that is a deletion, and all later ones.
    fileprivate func keptVersions(of key: String, after compacted: Int64, through revision: Int64) -> [Version] {
        let later = versions[key, default: []].filter { $0.revision > compacted && $0.revision <= revision }
        guard let first = version(of: key, at: compacted), first.value != nil else { return later }
        return [first] + later
    }
}

extension KeyValueModel.Version {
    /// The length of its `mvccpb.KeyValue`. That of a deletion has only the key.
    fileprivate func storedBytes(key: String) -> Int {
        guard let value else { return WireSize.bytes(1, key.utf8.count) }
        return WireSize.bytes(1, key.utf8.count) + WireSize.int64(2, createRevision) + WireSize.int64(3, revision)
            + WireSize.int64(4, count) + WireSize.bytes(5, value.utf8.count) + WireSize.int64(6, lease)
    }
}
