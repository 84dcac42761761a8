internal import NIOCore
internal import Synchronization

extension Etcd.ServiceRegistry {
    /// What happens to an instance in ``keepRegistered(_:while:for:report:)``.
    public enum Event: Hashable, Sendable {
        /// The cluster has the instance.
        case registered
        /// The cluster has removed it.
        case deregistered
        /// A check has failed, for another reason than the one before it.
        case checkFailed(reason: String)
        /// The cluster has not taken a change. It is tried again.
        case writeFailed(reason: String)
    }

    /// Keeps an instance registered while its check passes, until the task is cancelled. It is deregistered before this returns.
    ///
    ///     try await registry.keepRegistered(instance, while: .tcp(instance.address))
    ///
    /// It waits through outages of the cluster, and writes the key again if somebody deletes it. If the program dies, the
    /// registration expires after `duration`.
    /// - Throws: if the cluster refuses the first registration, or the client is closed.
    public func keepRegistered(
        _ instance: Etcd.ServiceInstance, while check: Etcd.HealthCheck? = nil, for duration: Duration = .seconds(10),
        report: @escaping @Sendable (Event) -> Void = { _ in }
    ) async throws {
        _ = try layout.encode(instance)
        let kept = CheckedRegistration(self, instance, duration, report)
        if check == nil { kept.announce(isHealthy: true) }
        let checker = check.map { check in etcd.spawn { _ = try? await kept.repeatCheck(check) } }
        var failure: (any Error)?
        do {
            try await kept.followVerdicts()
        } catch {
            if !Task.isCancelled { failure = error }
        }
        checker?.cancel()
        await checker?.value
        if let failure { throw failure }
    }
}

/// One task checks and another writes, so that neither waits for the other's peer.
private final class CheckedRegistration: Sendable {
    private struct Unhealthy: Error {}

    /// An interval of zero would be a busy loop.
    private static let shortestInterval = Duration.milliseconds(10)

    private let registry: ServiceRegistry
    private let instance: ServiceInstance
    private let duration: Duration
    private let report: @Sendable (ServiceRegistry.Event) -> Void
    private let verdict = Mutex((isHealthy: false, change: Latch<Bool>()))
    private let wasEverRegistered = Atomic(false)

    private var etcd: Etcd { registry.etcd }

    init(
        _ registry: ServiceRegistry, _ instance: ServiceInstance, _ duration: Duration,
        _ report: @escaping @Sendable (ServiceRegistry.Event) -> Void
    ) {
        self.registry = registry
        self.instance = instance
        self.duration = duration
        self.report = report
    }

    // MARK: Checking

    func repeatCheck(_ check: Etcd.HealthCheck) async throws {
        let surroundings = etcd.engine.surroundings
        var verdict = HealthVerdict(successThreshold: check.successThreshold, failureThreshold: check.failureThreshold)
        var running: Latch<String?>?
        var lastReason: String?
        while true {
            let next = etcd.engine.deadline(max(check.interval, Self.shortestInterval))
            // A check that ignores its cancellation goes on failing, and no others pile up behind it.
            var reason: String? = "no result within the timeout"
            if let last = running, last.value == nil {
                // One that is still ending after its timeout must not count twice.
                _ = try? await etcd.within(check.timeout) { try await last.wait() }
                try Task.checkCancellation()
            }
            if running == nil || running?.value != nil {
                let outcome = Latch<String?>()
                running = outcome
                let task = etcd.spawn {
                    do {
                        try await check.perform(surroundings)
                        outcome.open(nil)
                    } catch {
                        outcome.open("\(error)")
                    }
                }
                _ = try? await etcd.within(check.timeout) { try await outcome.wait() }
                if let result = outcome.value { reason = result }
                task.cancel()
                // The program may exit next, which would leave a command running.
                if Task.isCancelled, outcome.value == nil { await etcd.regardless { _ = try await outcome.wait() } }
            }
            try Task.checkCancellation()
            if let reason, reason != lastReason { report(.checkFailed(reason: reason)) }
            lastReason = reason
            verdict.take(hasPassed: reason == nil)
            announce(isHealthy: verdict.isHealthy)
            let rest = Duration.nanoseconds((next - surroundings.now).nanoseconds)
            try await etcd.sleep(for: max(rest, Self.shortestInterval))
        }
    }

    func announce(isHealthy: Bool) {
        let change = verdict.withLock { verdict -> Latch<Bool>? in
            guard verdict.isHealthy != isHealthy else { return nil }
            defer { verdict = (isHealthy, Latch()) }
            return verdict.change
        }
        change?.open(isHealthy)
    }

    private func wait(untilHealthy wanted: Bool) async throws {
        while true {
            let (isHealthy, change) = verdict.withLock { ($0.isHealthy, $0.change) }
            if isHealthy == wanted { return }
            _ = try await change.wait()
        }
    }

    // MARK: Writing

    /// All leases of one registration are revoked before the next begins, so no late write can undo a later one.
    func followVerdicts() async throws {
        while true {
            try await wait(untilHealthy: true)
            let registration = Registration(registry, instance, duration)
            do {
                do {
                    try await cancelling(upon: { (try? await self.wait(untilHealthy: false)).map { Unhealthy() } }) {
                        try await hold(registration)
                    }
                } catch is Unhealthy {}
                try await insisting { try await registration.end() }
                report(.deregistered)
            } catch {
                // If this fails, the lease expires anyway.
                await etcd.regardless { [self] in
                    try await registration.end()
                    if wasEverRegistered.load(ordering: .relaxed) { report(.deregistered) }
                }
                throw error
            }
        }
    }

    /// Registers the instance, and restores its key whenever that is gone. Ends only by an error.
    private func hold(_ registration: Registration) async throws {
        try await insisting { try await registration.begin() }
        wasEverRegistered.store(true, ordering: .relaxed)
        report(.registered)
        let key = KeyRange.key(registry.layout.key(instance))
        var pause = Backoff(longest: Etcd.longestPause)
        while true {
            do {
                let listing = try await etcd.list(key)
                if listing.isEmpty {
                    try await registration.update { _ in }
                } else {
                    try await etcd.waitForChange(of: key, after: listing.header.revision, leavingOut: .writes)
                    pause.reset()
                }
            } catch EtcdError.permissionDenied {
                // A user who may only write keeps the lease alive all the same.
                try await etcd.sleep(for: .seconds(60))
            } catch {
                if EtcdError.closed ~= error { throw error }
            }
            try await etcd.backOff(&pause)
        }
    }

    /// Once the settings have worked, any refusal may pass: a full quota is raised, a role is restored.
    private func insisting(_ body: () async throws -> Void) async throws {
        var lastReason: String?
        try await etcd.retrying(
            if: { error in
                if Task.isCancelled || EtcdError.closed ~= error { return false }
                let mayPass =
                    Etcd.isWorthRetrying(error) || EtcdError.leaseNotFound ~= error || EtcdError.noSpace ~= error
                guard mayPass || wasEverRegistered.load(ordering: .relaxed) else { return false }
                let reason = (error as? EtcdError)?.reasonOfSilence ?? "\(error)"
                if reason != lastReason { report(.writeFailed(reason: reason)) }
                lastReason = reason
                return true
            }, body)
    }
}
