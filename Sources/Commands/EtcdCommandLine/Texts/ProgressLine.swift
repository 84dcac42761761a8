import EtcdGoText

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// A progress line with the estimated time left. Scripts never see it: it goes to standard error, and only if that is a
/// terminal.
package struct ProgressLine {
    /// How often it is redrawn.
    private static let interval = Duration.milliseconds(100)

    /// Shorter operations show nothing, so that a script with a terminal captures only the result.
    private static let delay = Duration.seconds(1)

    private let began = ContinuousClock.now
    private var drawn: ContinuousClock.Instant?
    private let describe: (Int) -> String

    /// `describe` formats a number of steps.
    package init(_ describe: @escaping (Int) -> String = { "\($0)" }) {
        self.describe = describe
    }

    /// Reports `done` steps. `total` is nil if it is unknown.
    package mutating func update(_ done: Int, of total: Int?) {
        guard isStandardErrorTerminal else { return }
        let now = ContinuousClock.now
        guard now - began >= Self.delay else { return }
        if let drawn, now - drawn < Self.interval { return }
        drawn = now
        show(Self.text(done, of: total, after: now - began, describe))
    }

    /// Erases the line.
    package mutating func finish() {
        if drawn != nil { show("") }
        drawn = nil
    }

    static func text(_ done: Int, of total: Int?, after time: Duration, _ describe: (Int) -> String) -> String {
        guard let total, total > 0 else { return describe(done) }
        let share = "\(describe(done)) of \(describe(total)) (\(min(100, done * 100 / total)) %)"
        guard done > 0, total > done, time > .seconds(1) else { return share }
        let left = time * (Double(total - done) / Double(done))
        return "\(share), \(GoDuration.text(.seconds(left.components.seconds + 1))) left"
    }

    private func show(_ text: String) {
        // Return to the start of the line and clear it.
        let bytes = Array("\r\u{1B}[K".utf8) + TerminalText.escaped(text.utf8)
        _ = bytes.withUnsafeBytes { write(STDERR_FILENO, $0.baseAddress, $0.count) }
    }
}

/// Shows the elapsed time of an operation of unknown length on a terminal.
package final class ProgressClock: Sendable {
    private let ticks: Task<Void, Never>

    package init(_ what: String) {
        let began = ContinuousClock.now
        ticks = Task {
            var line = ProgressLine { "\(what): \($0) s" }
            while (try? await Task.sleep(for: .seconds(1))) != nil {
                line.update(Int((ContinuousClock.now - began).components.seconds), of: nil)
            }
            line.finish()
        }
    }

    deinit { ticks.cancel() }

    /// Erases the line.
    package func stop() async {
        ticks.cancel()
        await ticks.value
    }
}
