internal import NIOCore

/// Repeats a health check.
final class Checker: Sendable {
    /// An interval of zero would be a busy loop.
    private static let shortestInterval = Duration.milliseconds(10)
    /// An output with the time in it differs at each check, and each would be a revision in the cluster's history.
    private static let maximumOutputPause = TimeAmount.seconds(60)

    private let etcd: Etcd
    private let check: Etcd.HealthCheck
    /// When the last check began, if it has passed.
    private let passed = Variable<NIODeadline?>(nil)
    /// A check that began before this is followed by the next at once.
    private let demand = Variable(NIODeadline.distantPast)

    init(_ check: Etcd.HealthCheck, _ etcd: Etcd) {
        self.etcd = etcd
        self.check = check
    }

    /// Returns when the last check has passed, and began at most `age` before this call.
    func confirm(within age: Duration) async throws {
        let earliest = etcd.engine.surroundings.now - TimeAmount(age)
        demand.set(earliest)
        try await passed.wait { $0.map { $0 >= earliest } ?? false }
    }

    /// Ends only when it is cancelled.
    /// - Parameters:
    ///   - failed: is given the reason of a failure that differs from the one before it.
    ///   - decided: is given nil while the instance is healthy, and else the output to show.
    func run(failed: (String) -> Void, decided: (String?) -> Void) async throws {
        let surroundings = etcd.engine.surroundings
        var verdict = HealthVerdict(successThreshold: check.successThreshold, failureThreshold: check.failureThreshold)
        var running: Latch<CheckFailure?>?
        var (lastReason, shown): (String?, String?) = (nil, nil)
        var (pause, nextOutput) = (Backoff(longest: Self.maximumOutputPause), NIODeadline.distantPast)
        while true {
            let (start, next) = (surroundings.now, etcd.engine.deadline(max(check.interval, Self.shortestInterval)))
            let failure = try await perform(after: &running)
            if let reason = failure?.description, reason != lastReason { failed(reason) }
            lastReason = failure?.description
            verdict.take(hasPassed: failure == nil)
            passed.set(failure == nil ? start : nil)
            let output = failure?.withOutput ?? "too few checks in a row have passed"
            if verdict.isHealthy {
                (shown, nextOutput) = (nil, .distantPast)
                pause.reset()
            } else if output != shown, surroundings.now >= nextOutput {
                (shown, nextOutput) = (output, surroundings.now + pause.next(surroundings))
            }
            decided(shown)
            let rest = Duration.nanoseconds((next - surroundings.now).nanoseconds)
            do {
                try await etcd.within(max(rest, Self.shortestInterval)) { try await self.demand.wait { $0 > start } }
            } catch EtcdError.deadlineExceeded {}
            try Task.checkCancellation()
        }
    }

    /// A check that ignores its cancellation goes on failing, and no others pile up behind it.
    private func perform(after running: inout Latch<CheckFailure?>?) async throws -> CheckFailure? {
        var failure: CheckFailure? = CheckFailure("no result within the timeout")
        if let last = running, last.value == nil {
            // One that is still ending after its timeout must not count twice.
            _ = try? await etcd.within(check.timeout) { try await last.wait() }
            try Task.checkCancellation()
            if last.value == nil { return failure }
        }
        let outcome = Latch<CheckFailure?>()
        running = outcome
        let task = etcd.spawn { [check, etcd] in
            do {
                try await check.perform(etcd.engine.surroundings)
                outcome.open(nil)
            } catch {
                outcome.open(error as? CheckFailure ?? CheckFailure("\(error)"))
            }
        }
        _ = try? await etcd.within(check.timeout) { try await outcome.wait() }
        if let result = outcome.value { failure = result }
        task.cancel()
        // The program may exit next, which would leave a command running.
        if Task.isCancelled, outcome.value == nil { await etcd.regardless { _ = try await outcome.wait() } }
        try Task.checkCancellation()
        return failure
    }
}
