import EtcdMessages
import EtcdWireFormat

/// One endpoint of a ``ModelCluster``: what is wrong with it, and how it answers calls.
final class ModelMember {
    enum Trouble: CaseIterable {
        case killed, frozen
        /// It cannot reach its peers.
        case isolated
        /// What clients send does not arrive, or what it sends them.
        case deaf, mute
        /// It applies late.
        case lagging
        /// It has a leader, and applies nothing: its disk hangs.
        case stalled
    }

    /// Whose habits it has.
    enum Dialect: CaseIterable {
        case current
        /// Refuses a login that carries an expired token, and a watch with one for want of a permission.
        case version34
        /// Numbers watches by itself, and creates them in any order.
        case etcdProxy
    }

    let number: Int
    let isLearner: Bool
    let dialect: Dialect
    /// A proxy of HTTP/2 in front of it, such as nginx, sends GOAWAY after so many calls; nil without one.
    let callsOfProxy: Int?
    /// Whether its name has another address before the right one, and whether that refuses or says nothing.
    let wrongAddressRefuses: Bool?
    unowned let cluster: ModelCluster
    private(set) var trouble: Trouble?
    private(set) var troubleSince: Int64 = 0
    private(set) var soundSince = Int64.min / 2
    private(set) var connections: [ModelConnection] = []
    /// The revision that it has applied.
    var applied: Int64 = 1
    private var leaderlessSince: Int64?
    /// What waits until it has a leader, or is awake.
    private var held: [(needsLeader: Bool, body: () -> Void)] = []

    private var simulator: Simulator { cluster.simulator }
    var takesPart: Bool { ![.killed, .frozen, .isolated, .stalled].contains(trouble) }
    var hasLeader: Bool { takesPart && cluster.hasLeader }

    init(_ number: Int, isLearner: Bool, plain: ModelCluster.Plain?, _ cluster: ModelCluster) {
        self.number = number
        self.isLearner = isLearner
        self.cluster = cluster
        dialect = cluster.random.pick(Dialect.allCases)
        let hasProxy = plain.map { $0 == .behindProxies } ?? cluster.random.one(in: 3)
        callsOfProxy = hasProxy ? cluster.random.pick([7, 30]) : nil
        wrongAddressRefuses = plain == nil && cluster.random.one(in: 3) ? cluster.random.one(in: 2) : nil
    }

    // MARK: Trouble

    func suffer(_ new: Trouble?) {
        trouble = new
        troubleSince = cluster.now
        soundSince = new == nil ? cluster.now : .max
        if new == .killed {
            // What it had passed on may still be committed.
            for work in held where work.needsLeader && cluster.hasLeader && cluster.random.one(in: 2) { work.body() }
            held = []
            for connection in connections { connection.memberDied() }
        }
        cluster.membersChanged()
    }

    /// Something has hit one of its connections. A client takes `time` to get over it.
    func disturb(for time: Int64 = 0) { soundSince = max(soundSince, cluster.now + time) }

    func accept(_ connection: ModelConnection) { connections.append(connection) }

    /// Goes on with what the present state allows.
    func review() {
        connections.removeAll(where: \.isOver)
        if hasLeader || (trouble == .stalled && cluster.hasLeader) {
            leaderlessSince = nil
        } else if leaderlessSince == nil {
            let since = cluster.now
            leaderlessSince = since
            simulator.after(4_000_000) { [self] in if leaderlessSince == since { review() } }
        }
        for connection in connections { connection.flow() }
        let waiting = held
        held = []
        for work in waiting { when(hasLeader: work.needsLeader, work.body) }
        catchUpSoon()
        guard let leaderlessSince, cluster.now - leaderlessSince >= 4_000_000, trouble != .frozen else { return }
        for call in connections.flatMap(\.calls) where call.requiresLeader && call.isStream { call.finish(.noLeader) }
    }

    func when(hasLeader needsLeader: Bool, _ body: @escaping () -> Void) {
        guard trouble != .killed else { return }
        if needsLeader ? hasLeader : trouble != .frozen { body() } else { held.append((needsLeader, body)) }
    }

    func catchUpSoon() {
        guard applied < cluster.store.revision else { return }
        simulator.after(cluster.random.delay(around: trouble == .lagging ? 1_000_000 : 2_000)) { [self] in
            guard hasLeader else { return }
            applied = cluster.store.revision
            for connection in connections { for call in connection.calls { call.watches?.sendEvents() } }
        }
    }

    // MARK: Calls

    /// A call's head has come.
    func begin(_ call: ModelCall) {
        // It takes a member a moment to notice that its leader is gone.
        if call.requiresLeader, let leaderlessSince, cluster.now - leaderlessSince > 1_000_000 {
            return call.finish(.noLeader)
        }
        if isLearner, call.method != .snapshot { return call.finish(.notSupportedForLearner) }
        if call.method == .watch { call.watches = ModelWatches(call, self) }
    }

    func received(_ message: [UInt8], on call: ModelCall) throws {
        switch call.method {
        case nil: call.answer([8, 1])
        case .watch: try call.watches?.received(message)
        case .authenticate: logIn(call)
        case .leaseKeepAlive: renew(try RequestFields(message)[number: 1], call)
        case .snapshot:
            if case .refused(let error) = cluster.access(call.token) { return call.finish(error) }
            for piece in 0..<3 as Range<UInt8> { call.send([0x1A, 1, piece]) }
            call.finish(nil)
        case .leaseGrant:
            let seconds = try RequestFields(message)[number: 1]
            propose(call) { [cluster] in
                cluster.lastLease += 1
                cluster.store.leases[cluster.lastLease] = (seconds * 1_000_000, cluster.now + seconds * 1_000_000)
                return Self.lease(cluster.lastLease, seconds, cluster)
            }
        case .leaseRevoke:
            let lease = try RequestFields(message)[number: 1]
            propose(call) { [cluster] in
                guard cluster.revoke(lease) else { throw ModelStore.Refusal(error: .leaseNotFound) }
                return cluster.store.reply()
            }
        case .range, .put, .deleteRange, .txn:
            let operation: RequestOp = try message.withUnsafeBytes {
                switch call.method {
                case .range: .range(try RangeRequest(decoding: $0))
                case .put: .put(try PutRequest(decoding: $0))
                case .deleteRange: .deleteRange(try DeleteRangeRequest(decoding: $0))
                default: .txn(try TxnRequest(decoding: $0))
                }
            }
            propose(call, writes: call.method != .range) { [cluster] in try cluster.apply(operation) }
        default: call.finish(EtcdError(.unimplemented, "the model has no such method"))
        }
    }

    /// Does `work` when the quorum has agreed, even if the client is gone by then.
    private func propose(_ call: ModelCall, writes: Bool = true, _ work: @escaping () throws -> [UInt8]) {
        // A read waits for the log before its token is looked at.
        if case .refused(let error) = cluster.access(call.token) {
            return when(hasLeader: !writes) { call.finish(error) }
        }
        let store = cluster.store
        simulator.after(cluster.commitTime + cluster.random.delay(around: 2_000)) { [self] in
            if !hasLeader { simulator.after(7_000_000) { [self] in when(hasLeader: false) { call.finish(.timeout) } } }
            when(hasLeader: true) { [self] in
                guard store === cluster.store else { return call.finish(.timeout) }
                guard !writes || cluster.now >= cluster.readOnlyUntil else { return call.finish(.tooManyRequests) }
                do {
                    call.answer(try work())
                } catch {
                    call.finish((error as? ModelStore.Refusal)?.error)
                }
            }
        }
    }

    private func logIn(_ call: ModelCall) {
        guard cluster.tokenLife != nil else { return call.finish(.authNotEnabled) }
        if dialect == .version34, call.token != nil, case .refused(let error) = cluster.access(call.token) {
            return call.finish(error)
        }
        simulator.after(cluster.random.within(5_000...80_000)) { [self] in
            when(hasLeader: true) { [cluster] in call.answer(cluster.store.reply { $0.string(2, cluster.issueToken()) })
            }
        }
    }

    private func renew(_ lease: Int64, _ call: ModelCall) {
        if dialect == .current, case .refused(let error) = cluster.access(call.token) { return call.finish(error) }
        when(hasLeader: true) { [cluster] in
            let life = cluster.store.leases[lease]?.life ?? 0
            cluster.store.leases[lease]?.end = cluster.now + life
            call.send(Self.lease(lease, life / 1_000_000, cluster))
        }
    }

    private static func lease(_ lease: Int64, _ seconds: Int64, _ cluster: ModelCluster) -> [UInt8] {
        cluster.store.reply {
            $0.int64(2, lease)
            $0.int64(3, seconds)
        }
    }
}
