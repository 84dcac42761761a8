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
        /// The cluster has not taken a change, or a newer registrar has the same ID. It is tried again.
        case writeFailed(reason: String)
    }

    /// Keeps an instance registered while its check passes, until the task is cancelled. It is deregistered before this returns.
    ///
    ///     try await registry.keepRegistered(instance, while: .tcp(instance.address))
    ///
    /// It waits through outages of the cluster, and corrects the key if somebody writes or deletes it. While the check fails, only
    /// ``allInstances(of:)`` has the instance. If the program dies, the registration expires after `duration`.
    /// `report` must not block: the checks wait for it.
    /// - Throws: if the cluster refuses the first registration, or the client is closed.
    public func keepRegistered(
        _ instance: Etcd.ServiceInstance, while check: Etcd.HealthCheck? = nil, for duration: Duration = .seconds(10),
        report: @escaping @Sendable (Event) -> Void = { _ in }
    ) async throws {
        try await keepRegistered(instance, while: check, for: duration, leaving: Deregistration(), report: report)
    }

    package func keepRegistered(
        _ instance: Etcd.ServiceInstance, while check: Etcd.HealthCheck?, for duration: Duration,
        leaving: Deregistration, report: @escaping @Sendable (Event) -> Void
    ) async throws {
        let value = try layout.encode(instance)
        let checker = check.map { Checker($0, etcd) }
        let key = OwnedKey(of: instance, in: self, for: duration, checker: checker, report: report)
        leaving.key.withLock { $0 = key }
        guard let checker else {
            key.wish.set(.present(value))
            return try await Self.untilCancelled(key)
        }
        // Checking and each key have a task of their own, so that none waits for another's peer.
        let unhealthy = etcd.registry(layout.unhealthy)
        let notice = OwnedKey(of: instance, in: unhealthy, for: duration)
        let checking = etcd.spawn {
            _ = try? await checker.run {
                report(.checkFailed(reason: $0))
            } decided: { output in
                key.wish.set(output == nil ? .present(value) : .absent)
                let stored = output.flatMap { try? unhealthy.layout.encode(instance.saying($0)) }
                notice.wish.set(stored.map { .present($0) } ?? .absent)
            }
        }
        let showing = etcd.spawn {
            // A refusal is no reason to end the registration. The next failure tries again.
            while !Task.isCancelled {
                do { try await Self.untilCancelled(notice) } catch {
                    report(.writeFailed(reason: "\(unhealthy.layout.key(instance)): \(error)"))
                }
                try? await notice.wish.wait { $0 == .absent }
                try? await notice.wish.wait { $0 != .absent }
            }
        }
        var failure: (any Error)?
        do { try await Self.untilCancelled(key) } catch { failure = error }
        for task in [checking, showing] { task.cancel() }
        for task in [checking, showing] { await task.value }
        if let failure { throw failure }
    }

    /// Shows a deregistered instance as draining and keeps its key away. Returns after `time` or when the task is cancelled.
    package func drain(_ instance: Etcd.ServiceInstance, for time: Duration, lease duration: Duration) async {
        guard time > .zero, !Task.isCancelled else { return }
        let showing = etcd.spawn {
            _ = try? await etcd.registry(layout.unhealthy).keepRegistered(instance.saying("draining"), for: duration)
        }
        let key = OwnedKey(of: instance, in: self, for: duration)
        key.wish.set(.vacated)
        let guarding = etcd.spawn { _ = try? await key.run() }
        try? await etcd.sleep(for: time)
        for task in [showing, guarding] { task.cancel() }
        for task in [showing, guarding] { await task.value }
    }

    private static func untilCancelled(_ key: OwnedKey) async throws {
        do { try await key.run() } catch { if !Task.isCancelled { throw error } }
    }
}

extension ServiceInstance {
    fileprivate func saying(_ output: String) -> ServiceInstance {
        var instance = self
        instance.checkOutput = output
        return instance
    }
}
