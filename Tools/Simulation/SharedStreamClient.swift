import EtcdAPI
import EtcdWatch

/// A client with many watches on one stream, as a controller has: of single keys and of ranges, with filters, from the past, from
/// now and from the future. It cancels some, asks for progress, and at times reads slowly, so that the watches wait for each other.
final class SharedStreamClient: SimulatedClient {
    private struct Watch {
        var request: WatchCreate
        /// The first revision of which it does not have all events; nil until the watch is created.
        var next: Int64?
        var isCanceling = false
        var fragments: [Mvccpb_Event] = []
    }

    /// One stream, and what was asked on it.
    private final class Session {
        let process: MemberProcess
        var id = WatchStreamID(0)
        var watches: [Int64: Watch] = [:]
        var lastID: Int64 = 0
        var refusalsDue = 0
        /// The member's revision at each request for progress that may yet be answered.
        var progressAskedAt: [Int64] = []
        var lastArrival: Int64 = 0

        init(_ process: MemberProcess) { self.process = process }
    }

    private static let maximumWatches = 8
    private static let ranges = [
        ("a", "e"), ("b10", "b30"), ("b20", ""), (BulkClient.key(45), ""), ("l", "m"), ("r", "s"), ("r1", ""),
        ("x", "\0"),
    ]

    private var session: Session?

    override func begin() {
        afterPause(around: 100_000) { [self] in
            if let session { act(session) } else { connect() }
            begin()
        }
    }

    /// Every request is answered, and every watch has all its events.
    override var isAtRest: Bool {
        guard let session else { return true }
        return session.refusalsDue == 0
            && session.watches.values.allSatisfy {
                $0.next != nil && !$0.isCanceling && expected($0, through: world.observer.model.revision).isEmpty
            }
    }

    // MARK: Requests

    private func connect() {
        move()
        guard let process = machine.responsiveProcess else { return }
        let opened = Session(process)
        opened.id = process.openWatchStream { [self] in arrive($0, opened) }
        session = opened
        for _ in 0..<random.below(Self.maximumWatches) { create(opened) }
    }

    private func act(_ session: Session) {
        let process = session.process
        switch random.below(40) {
        case 0:
            process.closeWatchStream(session.id)
            self.session = nil
        case 1:
            session.refusalsDue += 1
            process.createWatch(WatchCreate(key: Array("s".utf8), rangeEnd: Array("r".utf8)), on: session.id)
        case 2..<12:
            session.progressAskedAt.append(process.publishedRevision)
            process.requestWatchProgress(on: session.id)
        case 12..<22 where !session.watches.isEmpty:
            let id = random.pick(session.watches.keys.sorted())
            session.watches[id]?.isCanceling = true
            process.cancelWatch(id, on: session.id)
        default: if session.watches.count < Self.maximumWatches { create(session) }
        }
    }

    private func create(_ session: Session) {
        let (key, end) = random.pick(Self.ranges)
        var request = WatchCreate(key: Array(key.utf8), rangeEnd: Array(end.utf8))
        let current = session.process.publishedRevision
        session.lastID += 1
        request.watchID = session.lastID
        request.askedAt = current
        request.startRevision = random.one(in: 4) ? 0 : max(1, current + random.within(-40...10))
        (request.excludesPuts, request.excludesDeletes) = (random.one(in: 6), random.one(in: 6))
        (request.previousKeyValue, request.fragments) = (random.one(in: 2), random.one(in: 2))
        request.progressNotify = random.one(in: 2)
        session.watches[request.watchID] = Watch(request: request)
        session.process.createWatch(request, on: session.id)
    }

    // MARK: Responses

    private func arrive(_ delivery: WatchDelivery?, _ session: Session) {
        guard let delivery else {
            if self.session === session { self.session = nil }
            return
        }
        // The longest pause lets compactions overtake its watches.
        let usual: Int64 = random.one(in: 20) && !isStopped ? random.pick([100_000, 100_000, 700_000]) : 500
        session.lastArrival = max(session.lastArrival, world.simulator.now + random.delay(around: usual))
        world.simulator.at(session.lastArrival) { [self] in
            let process = session.process
            process.later(0) { process.sendToWatch(.written([(delivery.stream, delivery.charge)])) }
            guard self.session === session else { return }
            guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: delivery.bytes) else {
                return world.recorder.violate("a watch response does not decode")
            }
            if response.watchID == -1 { takeForAll(response, session) } else { take(response, session) }
        }
    }

    private func takeForAll(_ response: Etcdserverpb_WatchResponse, _ session: Session) {
        if response.canceled {
            session.refusalsDue -= 1
            return require(session.refusalsDue >= 0, "is refused a watch: \(response.cancelReason)")
        }
        let revision = response.header.revision
        let askedAt = session.progressAskedAt.isEmpty ? .max : session.progressAskedAt.removeFirst()
        require(revision >= askedAt, "is told of progress to \(revision), and has asked at \(askedAt)")
        for (id, watch) in session.watches.sorted(by: { $0.key < $1.key }) where watch.next != nil {
            session.watches[id] = progressed(watch, to: revision)
        }
    }

    private func take(_ response: Etcdserverpb_WatchResponse, _ session: Session) {
        let (id, revision) = (response.watchID, response.header.revision)
        guard var watch = session.watches.removeValue(forKey: id), response.created == (watch.next == nil) else {
            return require(false, "gets a response for watch \(id) before its creation or after its end")
        }
        if response.canceled {
            world.recorder.note(.watchEnded, -number, UInt64(id), UInt64(bitPattern: response.compactRevision))
            let isCompacted = response.compactRevision > watch.next ?? 0
            return require(
                response.compactRevision == 0 ? watch.isCanceling : isCompacted,
                "loses its watch from \(watch.next ?? 0), with compact revision \(response.compactRevision)")
        }
        if response.created {
            require(revision >= watch.request.askedAt ?? 0, "gets a watch at \(revision), before it has asked")
            watch.next = watch.request.startRevision == 0 ? revision + 1 : watch.request.startRevision
        } else if response.events.isEmpty {
            require(watch.request.progressNotify, "is told of progress that watch \(id) has not asked for")
            watch = progressed(watch, to: revision)
        } else {
            watch.fragments += response.events
            if !response.fragment { takeEvents(&watch) }
        }
        session.watches[id] = watch
    }

    private func takeEvents(_ watch: inout Watch) {
        let model = world.observer.model
        let last = watch.fragments.last?.kv.modRevision ?? 0
        let events = watch.fragments.map(KeyValueModel.Event.init)
        world.recorder.note(.watchEvents, -number, UInt64(events.count), UInt64(bitPattern: last))
        let (found, wanted) = (events.filter { !Injuries.isProbe($0.key) }, expected(watch, through: last))
        require(last >= watch.next ?? 0 && found == wanted, "gets \(found) from \(watch.next ?? 0) on, not \(wanted)")
        for (sent, event) in zip(watch.fragments, events) where !Injuries.isProbe(event.key) {
            let before = watch.request.previousKeyValue ? model.value(of: event.key, at: event.revision - 1) : nil
            let previous = sent.hasPrevKv ? String(decoding: sent.prevKv.value, as: UTF8.self) : nil
            let mayLack = event.revision <= model.compactedRevision
            require(previous == before || previous == nil && mayLack, "gets a wrong previous value with \(event)")
        }
        (watch.next, watch.fragments) = (last + 1, [])
    }

    private func progressed(_ watch: Watch, to revision: Int64) -> Watch {
        world.recorder.note(.watchProgress, -number, UInt64(bitPattern: revision))
        let missing = expected(watch, through: revision)
        require(missing.isEmpty, "is told of progress to \(revision) without \(missing)")
        // A client resumes after the revision that it was told, and must get nothing twice then.
        require(revision + 1 >= watch.next ?? 0, "is told of progress to \(revision) after \((watch.next ?? 0) - 1)")
        var watch = watch
        watch.next = revision + 1
        return watch
    }

    private func expected(_ watch: Watch, through revision: Int64) -> [KeyValueModel.Event] {
        let (request, key) = (watch.request, KeyValueModel.text(watch.request.key))
        let end = request.rangeEnd == [0] ? "~" : KeyValueModel.text(request.rangeEnd)
        return world.observer.model.events(from: watch.next ?? .max, through: revision, in: key, max(end, key + "\0"))
            .filter { $0.value == nil ? !request.excludesDeletes : !request.excludesPuts }
    }

    private func require(_ condition: Bool, _ violation: @autoclosure () -> String) {
        world.recorder.check(condition, "c\(number) \(violation())")
    }
}
