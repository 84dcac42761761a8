internal import EtcdMessages
internal import Logging
internal import NIOCore

/// Performs the actions of ``LeaseSession``: all of a client's leases are renewed on one stream. Confined to the
/// engine's thread.
final class LeaseHub: LateAnswerUser {
    struct Renewal {
        var seconds: Int
        var reply: [UInt8]
    }

    /// The TTL assumed for a lease until its first renewal, if it is unknown, as in etcd's client.
    private static let firstRenewalSeconds = 5
    /// The longest timer, however long the TTL.
    private static let maximumSleep = 3_600.0

    private unowned let engine: Engine
    private lazy var stream = LastingStream(.leaseKeepAlive, engine: engine, user: self)
    private var session = LeaseSession()
    private var feeds: [LeaseID: [Feed<Renewal>]] = [:]
    private var timer: (time: Double, work: ScheduledWork)?
    private var isClosed = false

    init(engine: Engine) {
        self.engine = engine
    }

    private var now: Double { Self.seconds(engine.surroundings.now) }

    private static func seconds(_ time: NIODeadline) -> Double { Double(time.uptimeNanoseconds) / 1e9 }

    /// Renews `lease` until all its feeds are removed. They get the TTL after each renewal.
    /// - Parameters:
    ///   - seconds: its TTL, if known.
    ///   - start: when the TTL began; now by default.
    func add(_ lease: LeaseID, seconds: Int?, from start: NIODeadline? = nil, to feed: Feed<Renewal>) {
        guard !isClosed else { return feed.finish(.failure(EtcdError.closed)) }
        feeds[lease, default: []].append(feed)
        let now = now
        let end = (start.map(Self.seconds) ?? now) + Double(seconds ?? Self.firstRenewalSeconds)
        perform(session.add(lease, end: end, now: now))
        stream.open()
    }

    func remove(_ lease: LeaseID, _ feed: Feed<Renewal>) {
        feed.finish()
        guard let place = feeds[lease]?.firstIndex(where: { $0 === feed }) else { return }
        feeds[lease]?.remove(at: place)
        guard feeds[lease]?.isEmpty == true else { return }
        feeds[lease] = nil
        session.remove(lease)
        perform([])
    }

    func close() {
        isClosed = true
        timer.take()?.work.cancel()
        stream.close()
        for (_, all) in feeds.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
            for feed in all { feed.finish(.failure(EtcdError.closed)) }
        }
        feeds = [:]
    }

    private func perform(_ actions: [LeaseSession.Action], after reply: [UInt8] = []) {
        for action in actions {
            switch action {
            case .send(let request): stream.send(request)
            case .renewed(let lease, let seconds):
                for feed in feeds[lease] ?? [] { feed.replace(Renewal(seconds: seconds, reply: reply)) }
            case .ended(let lease, let isUnanswered):
                var error = LeaseLostError(lease: lease)
                error.wasUnreachable = isUnanswered
                for feed in feeds.removeValue(forKey: lease) ?? [] { feed.finish(.failure(error)) }
            }
        }
        if session.isEmpty { stream.drop() }
        stream.flush()
        scheduleTick()
    }

    private func scheduleTick() {
        guard !isClosed, let next = session.nextTick, next < timer?.time ?? .infinity else { return }
        timer?.work.cancel()
        let delay = min(max(next - now, 0), Self.maximumSleep)
        let work = engine.after(.microseconds(Int64(delay * 1e6) + 1)) { [self] in
            timer = nil
            perform(session.tick(now))
        }
        timer = (next, work)
    }

    // MARK: The stream

    var needsStream: Bool { !session.isEmpty }
    var responseTimeout: TimeAmount? { session.responseTimeout.map { .microseconds(Int64($0 * 1e6)) } }
    func opened() { perform(session.opened(now)) }
    func lost() { session.lost() }
    func superseded(_ stream: ObjectIdentifier) { session.superseded(as: stream) }
    func forget(_ stream: ObjectIdentifier) { session.forget(stream) }

    func received(_ message: [UInt8], late stream: ObjectIdentifier) {
        perform((try? session.received(message, late: stream, now: now)) ?? [], after: message)
    }

    func failed(_ error: EtcdMessages.EtcdError) { if error.is(.permissionDenied) { session.refused() } }

    /// A lease lasts for its TTL, whatever errors the servers return meanwhile.
    func refused(_ error: any Error) {
        engine.configuration.logger.warning("leases cannot be renewed", metadata: ["reason": "\(error)"])
    }

    func received(_ message: [UInt8]) {
        do {
            perform(try session.received(message, now: now), after: message)
        } catch {
            refused(error)
            stream.replace()
        }
    }
}
