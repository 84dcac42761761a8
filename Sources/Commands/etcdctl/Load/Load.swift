import EtcdClient
import EtcdCommandLine
import Synchronization

/// Runs calls from many concurrent callers, and times each call.
struct Load: Sendable {
    /// The total number of calls.
    var total: Int
    var callers: Int
    /// The limit of calls per second; 0 means none.
    var rate = 0
    /// After this time, no more calls begin.
    var duration: Duration?

    /// What the callers share.
    private final class Progress: Sendable {
        let next = Atomic(0)
        let done = Atomic(0)
    }

    /// Makes the calls. `call` is given the caller and the number of the call.
    func run(_ call: @escaping @Sendable (_ caller: Int, _ number: Int) async throws -> Void) async -> LoadReport {
        let began = ContinuousClock.now
        let progress = Progress()
        let line = Task { await show(progress, since: began) }
        var report = await withTaskGroup(of: LoadReport.self) { group in
            for caller in 0..<callers {
                group.addTask {
                    var report = LoadReport()
                    while true {
                        let number = progress.next.wrappingAdd(1, ordering: .relaxed).oldValue
                        guard number < total, await wait(for: number, since: began), !Task.isCancelled else {
                            return report
                        }
                        let start = ContinuousClock.now
                        do {
                            try await call(caller, number)
                            report.add(.init(start: (start - began).inSeconds, end: (.now - began).inSeconds))
                        } catch {
                            report.add(failure: CommandFailure(error).description)
                        }
                        progress.done.wrappingAdd(1, ordering: .relaxed)
                    }
                }
            }
            return await group.reduce(into: LoadReport()) { $0.merge($1) }
        }
        report.seconds = (ContinuousClock.now - began).inSeconds
        line.cancel()
        await line.value
        return report
    }

    private func show(_ progress: Progress, since began: ContinuousClock.Instant) async {
        var line = ProgressLine()
        while (try? await Task.sleep(for: .milliseconds(250))) != nil {
            if let duration {
                line.update(Int((ContinuousClock.now - began).inSeconds), of: Int(duration.inSeconds))
            } else {
                line.update(progress.done.load(ordering: .relaxed), of: total)
            }
        }
        line.finish()
    }

    /// Waits until a call is due. Returns false if the duration has run out.
    private func wait(for number: Int, since began: ContinuousClock.Instant) async -> Bool {
        if rate > 0 {
            let turn = began + .nanoseconds(Int64(number) * 1_000_000_000 / Int64(rate))
            if let duration, turn - began >= duration { return false }
            if turn > .now { try? await Task.sleep(until: turn) }
        }
        return duration.map { ContinuousClock.now - began < $0 } ?? true
    }
}

extension Duration {
    var inSeconds: Double { Double(components.seconds) + Double(components.attoseconds) / 1e18 }
}
