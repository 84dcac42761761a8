import EtcdGoText

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// A line at a terminal that says how far something long has come, and when it will be done. Scripts never see it: it goes to
/// standard error, and only if that is a terminal.
package struct ProgressLine {
    /// How often it is redrawn.
    private static let interval = Duration.milliseconds(100)

    /// What ends sooner shows nothing, so that a script with a terminal captures the result alone.
    private static let delay = Duration.seconds(1)

    private let began = ContinuousClock.now
    private var drawn: ContinuousClock.Instant?
    private let describe: (Int) -> String

    /// `describe` says how a number of steps is written.
    package init(_ describe: @escaping (Int) -> String = { "\($0)" }) {
        self.describe = describe
    }

    /// So many steps are done. Without `total`, it is not known how many there will be.
    package mutating func update(_ done: Int, of total: Int?) {
        guard isStandardErrorTerminal else { return }
        let now = ContinuousClock.now
        guard now - began >= Self.delay else { return }
        if let drawn, now - drawn < Self.interval { return }
        drawn = now
        show(Self.text(done, of: total, after: now - began, describe))
    }

    /// Takes the line away.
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
        // Back to the beginning of the line, which is cleared first.
        let bytes = Array("\r\u{1B}[K".utf8) + TerminalText.escaped(text.utf8)
        _ = bytes.withUnsafeBytes { write(STDERR_FILENO, $0.baseAddress, $0.count) }
    }
}

/// Says at a terminal for how long something has been going on whose end cannot be foreseen.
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

    /// Takes the line away.
    package func stop() async {
        ticks.cancel()
        await ticks.value
    }
}
