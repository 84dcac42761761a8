internal import NIOCore

/// An engine's pending calls. They share one timer, so a call that completes in time needs none of its own.
final class CallList {
    /// How often pending calls are checked.
    private static let paceInterval = Link.minimumTimeout.scaled(by: 0.25)
    /// Checking all calls more often would cost more than precise timeouts are worth.
    private static let precision = TimeAmount.milliseconds(2)

    private unowned let engine: Engine
    private var calls: [Call] = []
    private var serial = 0
    private var nextCheck: (time: NIODeadline, work: ScheduledWork)?

    init(engine: Engine) { self.engine = engine }

    func add(_ call: Call) {
        call.slot = calls.count
        serial += 1
        call.serial = serial
        calls.append(call)
        if nextCheck.map({ call.deadline < $0.time }) ?? true { scheduleCheck(by: call.deadline) }
    }

    func remove(_ call: Call) {
        guard let slot = call.slot.take() else { return }
        let last = calls.removeLast()
        guard last !== call else { return }
        calls[slot] = last
        last.slot = slot
    }

    /// The calls that satisfy `isMeant`, oldest first.
    private func each(where isMeant: (Call) -> Bool) -> [Call] {
        calls.filter(isMeant).sorted { $0.serial < $1.serial }
    }

    var waitingCount: Int { calls.count(where: \.isWaiting) }

    /// Sends the waiting calls, and with `canMove` moves the stuck ones.
    func goOn(canMove: Bool) {
        for call in each(where: { $0.isWaiting || (canMove && $0.shouldMove) }) {
            if call.isWaiting { call.send() } else { call.move() }
        }
    }

    private func scheduleCheck(by deadline: NIODeadline) {
        let now = engine.surroundings.now
        let time = min(max(deadline, now + Self.precision), now + Self.paceInterval)
        guard nextCheck.map({ time < $0.time }) ?? true else { return }
        nextCheck?.work.cancel()
        nextCheck = (time, engine.after(time - now, check))
    }

    private func check() {
        nextCheck = nil
        let now = engine.surroundings.now
        for call in each(where: { $0.deadline <= now && $0.hasDeadline }) { call.expire() }
        for call in calls { call.checkPace(now) }
        guard !calls.isEmpty else { return }
        scheduleCheck(by: calls.lazy.filter(\.hasDeadline).map(\.deadline).min() ?? .distantFuture)
    }

    /// Fails the calls that wait for a token.
    func refuseWaiting(_ error: any Error) {
        for call in each(where: { $0.isWaiting && $0.needsToken }) { call.fail(with: error) }
    }

    func close() {
        nextCheck.take()?.work.cancel()
        for call in each(where: { _ in true }) { call.fail(with: EtcdError.closed) }
    }
}
