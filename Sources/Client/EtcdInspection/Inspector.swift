import EtcdClient
import EtcdUsage

/// Finds out what a store holds and held: usage, a key's history, differences. It asks swift-etcd's own service where the
/// member has it, and otherwise gets the same results from ranges and watches.
///
/// Each call ends when its task is cancelled, and needs a bounded amount of memory.
package struct Inspector: Sendable {
    /// Upstream etcd replays 10,000 revisions a second, and reads the rest of its history again for each thousand.
    package static let usualReplayLimit = 100_000
    /// A page of versions or changes ends when its keys and values take this much.
    static let pageBytes = 8 << 20

    package let etcd: Etcd
    package let user: String?
    /// An upstream member need not send more revisions than this: usage then comes without history, and a key's history may be uncertain.
    package var replayLimit = usualReplayLimit

    /// - Parameter user: whose roles say what may be read, where upstream etcd refuses a whole prefix.
    package init(_ etcd: Etcd, user: String? = nil) {
        (self.etcd, self.user) = (etcd, user)
    }

    /// The response of swift-etcd's own service; nil if the member, or a proxy before it, does not have that.
    func ask(_ method: InspectionMethod, _ request: InspectionRequest) async throws -> [UInt8]? {
        do {
            // A base may take hours, and a second attempt would wait that long for a member that has died.
            return try await etcd.call(path: method.rawValue, request.encoded, isRepeatable: method != .saveBase)
        } catch let error as EtcdError where error.code == .unimplemented {
            return nil
        }
    }

    /// The header of a cheap linearizable read of the range's first key. It fails if `revision` cannot be read.
    package func header(for keys: Etcd.KeyRange, at revision: Int? = nil) async throws -> Etcd.ResponseHeader {
        var read = Etcd.Read(.key(keys.start))
        (read.content, read.revision) = (.count, revision)
        return try await etcd.read(read).header
    }

    // MARK: Permissions

    /// The parts of `keys` that the user may read, in order: `[keys]` if all of it.
    /// - Throws: `EtcdError.permissionDenied` if there is none.
    package func readable(_ keys: Etcd.KeyRange) async throws -> [Etcd.KeyRange] {
        do {
            _ = try await etcd.read(.probe(keys))
            return [keys]
        } catch EtcdError.futureRevision {
            return [keys]
        } catch EtcdError.permissionDenied {
            let parts = Etcd.KeyRange.union(try await permittedRanges()).compactMap { $0.intersection(keys) }
            guard !parts.isEmpty else { throw EtcdError.permissionDenied }
            return parts
        }
    }

    private func permittedRanges() async throws -> [Etcd.KeyRange] {
        if let response = try await ask(.readable, InspectionRequest()) {
            return try ReadableRanges(decoding: response).ranges.map { Etcd.KeyRange(key: $0, rangeEnd: $1) }
        }
        guard let user else { return [] }
        var ranges: [Etcd.KeyRange] = []
        for role in try await etcd.authentication.roles(ofUser: user) {
            ranges += try await etcd.authentication.permissions(ofRole: role).filter { $0.access != .write }.map(\.keys)
        }
        return ranges
    }

    /// Lets one member save a base snapshot of its backup; nil if it is upstream etcd. Needs the root role.
    package func saveBase(timeout: Duration) async throws -> SavedBase? {
        try await Inspector(etcd.timingOut(after: timeout)).ask(.saveBase, InspectionRequest()).map(
            SavedBase.init(decoding:))
    }

    // MARK: Activity

    /// The operations that reach one member during `time`; nil if it is upstream etcd. Needs the root role.
    package func activity(during time: Duration, by grouping: Grouping, timeout: Duration) async throws
        -> ActivitySample?
    {
        var request = InspectionRequest()
        request.grouping = grouping
        request.milliseconds = Int(time / .milliseconds(1))
        let extended = Inspector(etcd.timingOut(after: time + timeout))
        return try await extended.ask(.activity, request).map(ActivitySample.init(decoding:))
    }

    /// The changes of readable keys in the whole cluster during `time`, as a watch sees them.
    package func writes(during time: Duration, by grouping: Grouping) async throws -> ActivityTally {
        var watches: [Etcd.Watch] = []
        for keys in try await readable(.all) { watches.append(try await etcd.watch(keys)) }
        return try await withThrowingTaskGroup(of: ActivityTally.self) { group in
            for watch in watches {
                group.addTask {
                    var tally = ActivityTally()
                    do {
                        for try await event in watch {
                            let write = Activity(writes: 1, writtenBytes: event.key.count + event.value.count)
                            event.key.array.withUnsafeBytes { tally.add(key: $0, by: grouping, write) }
                        }
                    } catch is CancellationError {}
                    return tally
                }
            }
            try await Task.sleep(for: time)
            group.cancelAll()
            return try await group.reduce(into: ActivityTally()) { $0.add($1) }
        }
    }
}
