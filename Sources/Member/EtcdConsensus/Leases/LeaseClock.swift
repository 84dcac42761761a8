/// The time by which a leader judges whether leases have expired. It stays behind the member's own time while renewals may be waiting,
/// so that no lease is lost because the leader was slow. Times are in milliseconds.
struct LeaseClock {
    private let maximumSleep: Int64
    private let grace: Int64
    private var lastTurn: Int64
    /// When the member recently stopped running, and until when renewals may still arrive that were sent meanwhile.
    private var pauses: [(start: Int64, heardUntil: Int64)] = []
    private var missesRenewals = false
    private var stoppedAt = Int64.max
    /// How many batches of renewals wait for their confirmation, by their arrival.
    private var unconfirmed: [Int64: Int] = [:]

    /// A member has a turn in every `heartbeat` interval. After a pause, clients get one `election` timeout, as from a new leader.
    init(heartbeat: Int64, election: Int64, now: Int64) {
        maximumSleep = 2 * heartbeat
        grace = election
        lastTurn = now
    }

    /// A turn begins. A further pause uses up no grace, but each turn does, so a member that pauses again and again still ends leases.
    mutating func wake(at now: Int64) {
        let overslept = now - lastTurn - maximumSleep
        if overslept > 0 { pauses = pauses.map { ($0.start, $0.heardUntil + overslept) } + [(lastTurn, now + grace)] }
        if !pauses.isEmpty { pauses.removeAll { $0.heardUntil <= now } }
        lastTurn = now
    }

    /// To be called in each tick. The time in which the member may miss renewals counts as a pause: while no quorum is heard, neither are
    /// the renewals that followers forward.
    mutating func note(missesRenewals: Bool) {
        let hasMissed = exchange(&self.missesRenewals, with: missesRenewals)
        guard missesRenewals else { return }
        if !hasMissed || pauses.isEmpty { pauses.append((lastTurn, 0)) }
        pauses[pauses.count - 1].heardUntil = lastTurn + grace
    }

    /// The member stops, and holders can no longer connect to it.
    mutating func stop() { stoppedAt = min(stoppedAt, heard) }

    /// The time that counts as the arrival of renewals in this turn.
    var heard: Int64 { pauses.first?.start ?? lastTurn }

    /// Renewals begin to wait; by default, those of this turn.
    mutating func beginRenewals(arrival: Int64? = nil) { unconfirmed[arrival ?? heard, default: 0] += 1 }

    mutating func endRenewals(arrival: Int64) {
        unconfirmed[arrival] = unconfirmed[arrival].flatMap { $0 > 1 ? $0 - 1 : nil }
    }

    /// No renewal that waits or is yet to come arrives before this time. Leases that had expired by then may be revoked.
    var settled: Int64 { min(heard, stoppedAt, unconfirmed.keys.min() ?? .max) }
}
