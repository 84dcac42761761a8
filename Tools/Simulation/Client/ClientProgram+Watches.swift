import EtcdClient

/// What the library promises of watches: every event once and in order, within a stated time, or an error that has a reason.
extension ClientProgram {
    /// How long an event may take while a quorum can be reached: the keepalive's interval and timeout, and a moment to go on.
    private var longestDelay: Int64 { surroundings.isNarrow ? 45_000_000 : 16_000_000 }

    /// Where a watch is in the history.
    private final class Position {
        var store: ModelStore
        var revision: Int64
        /// Since when its reader has waited.
        var waitingSince: Int64
        var askForProgress: (() -> Void)?
        let start: [UInt8]
        let end: [UInt8]

        init(_ store: ModelStore, _ revision: Int, _ prefix: String, at now: Int64) {
            (self.store, self.revision, waitingSince) = (store, Int64(revision), now)
            start = Array(prefix.utf8)
            end = start.dropLast() + start.suffix(1).map { $0 + 1 }
        }

        /// Whether `batch` is what comes next, in this history or in one that a restore has continued from here.
        func take(_ batch: Etcd.WatchBatch) -> Bool {
            let last = Int64(batch.revision)
            let expected = store.changes(from: revision + 1, through: last, start, end)
            let fits = batch.events.elementsEqual(expected) {
                $0.key.array == $1.pair.key && $0.revision == $1.pair.modRevision && $0.value.array == $1.pair.value
            }
            guard !fits || last > max(store.revision, revision) else {
                if !expected.isEmpty { revision = last }
                return true
            }
            return follow() && take(batch)
        }

        /// Goes over to the restored store, if that has all that the watch has seen.
        func follow() -> Bool {
            guard let (next, common) = store.successor,
                store.changes(from: common + 1, through: revision, start, end).isEmpty
            else { return false }
            (store, revision) = (next, min(revision, common))
            return true
        }
    }

    func watch(_ prefix: String) async throws {
        let (began, store) = (now, cluster.store)
        let from = random.one(in: 3) ? Int(random.within(1...store.revision)) : nil
        let isSlow = random.one(in: 4)
        do {
            let watch = try await etcd.watch(.prefix(prefix), from: from)
            // A revision that was chosen before a restore means nothing.
            guard store === cluster.store else { return }
            recorder.note(.watchOpened, -number, UInt64(watch.revision), 0, 0, prefix)
            recorder.check(prefix != "forbidden/" || cluster.tokenLife == nil, "c\(number) has a forbidden watch")
            try await follow(watch, Position(store, watch.revision, prefix, at: now), isSlow: isSlow)
        } catch let error as Etcd.WatchCompactedError {
            recorder.note(.watchCanceled, -number, UInt64(error.revision), error.wasRestored ? 1 : 0)
            recorder.check(
                error.wasRestored ? store.successor != nil : max(store.compacted, cluster.store.compacted) > 0,
                "c\(number)'s watch ends without cause: \(error)")
            // Only a watch that has lost its stream can fall behind a compaction, and what other watches meet is no reason for that.
            recorder.check(
                error.wasRestored || from != nil || isSlow || surroundings.isNarrow
                    || !cluster.isSteady(since: began - longestDelay, members: 3),
                "c\(number)'s watch is lost though no member has failed")
        } catch EtcdError.permissionDenied {
            recorder.note(.denied, -number)
            let isForbidden = prefix == "forbidden/" || (prefix == "secret/" && cluster.secretsForbiddenUntil >= began)
            // A slow reader gets the error behind its buffered events, long after it came.
            let earliest = isSlow ? began : now
            // etcd 3.4 says the same of a token that has expired on its way, or that a change of users has overtaken.
            let isOvertaken =
                cluster.usersChangedAt >= earliest - 1_000_000 && cluster.members.contains { $0.dialect == .version34 }
            if !isForbidden, !isOvertaken {
                failed("watch", since: earliest - 3_000_000, EtcdError.permissionDenied, members: 3)
            }
        } catch let error as EtcdError where error.reasonOfSilence != nil {
            if !surroundings.isNarrow { failed("watch", since: began, error, members: surroundings.isBalanced ? 3 : 2) }
        } catch {
            recorder.check(Task.isCancelled, "c\(number)'s watch ends: \(error)")
        }
    }

    private func follow(_ watch: Etcd.Watch, _ position: Position, isSlow: Bool) async throws {
        weak let current = position
        checks.append { [self] in current.map(checkPace) }
        var left = random.one(in: 2) ? random.below(30) : .max
        // Other bytes on its stream must not hide that the member has no news.
        let isChatty = random.one(in: 3)
        weak let asking = position
        var wasAsked = now
        checks.append { [self] in
            guard isChatty, let asking, now - wasAsked >= 3_000_000 else { return }
            wasAsked = now
            asking.askForProgress?()
        }
        position.askForProgress = watch.requestProgress
        for try await batch in watch.batches {
            recorder.note(.watchEvents, -number, UInt64(batch.revision), UInt64(batch.events.count))
            recorder.check(
                position.take(batch),
                "c\(number)'s watch has \(batch.events.map(\.revision)) up to \(batch.revision) after \(position.revision)"
            )
            left -= 1
            guard left > 0 else { return }
            if random.one(in: 20) { watch.requestProgress() }
            guard isSlow, random.one(in: 8) else { continue }
            position.waitingSince = .max
            try await pause(upTo: 5_000)
            position.waitingSince = now
        }
        recorder.check(Task.isCancelled, "c\(number)'s watch ends without a word")
    }

    private func checkPace(_ position: Position) {
        let due = now - longestDelay
        guard position.waitingSince <= due, isSteady(since: due) else { return }
        guard position.store === cluster.store || position.follow() else {
            return recorder.violate("c\(number)'s watch goes on, though a restore has undone what it has seen")
        }
        let store = position.store
        guard let next = store.changes(from: position.revision + 1, through: .max, position.start, position.end).first,
            cluster.committedAt[next.pair.modRevision] ?? 0 <= due
        else { return }
        recorder.violate("c\(number)'s watch is silent: revision \(next.pair.modRevision) has not come")
    }

    /// Keeps a copy of the keys, which must never stay behind.
    func mirror() async throws {
        final class Copy { var pairs: [[UInt8]: Int] = [:] }
        let copy = Copy()
        weak let current = copy
        var wrongSince: Int64?
        checks.append { [self] in
            let truth = cluster.store.pairs(Array("key/".utf8), Array("key0".utf8))
            guard let current, current.pairs != truth.reduce(into: [:], { $0[$1.key] = Int($1.modRevision) }) else {
                wrongSince = nil
                return
            }
            wrongSince = wrongSince ?? now
            let due = now - 2 * longestDelay
            recorder.check(wrongSince ?? now > due || !isSteady(since: due), "c\(number)'s mirror is stale")
        }
        for try await step in etcd.mirror(.prefix("key/")) {
            switch step {
            case .page(let pairs, let isFirst, _, _):
                if isFirst { copy.pairs = [:] }
                for pair in pairs { copy.pairs[pair.key.array] = pair.modRevision }
            case .changes(let batch): for event in batch.events { copy.pairs[event.key.array] = event.revision }
            }
        }
    }
}
