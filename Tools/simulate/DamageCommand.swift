import Foundation
import Simulation

/// `simulate --damage`: runs the sweep for each seed, and reports the outcomes.
struct DamageCommand {
    var seeds: Range<UInt64>
    var jobs: Int
    var trace: Bool
    var running: RunningSeeds

    /// Returns whether nothing was violated.
    func run() async -> Bool {
        let began = Date()
        var total = DamageSweep.Report()
        await withTaskGroup(of: DamageSweep.Report.self) { group in
            var waiting = seeds
            func addOne() {
                guard let seed = waiting.popFirst() else { return }
                group.addTask { [trace, running] in
                    running.note(seed)
                    defer { running.forget(seed) }
                    return DamageSweep(seed: seed, trace: trace ? { print($0) } : nil).run()
                }
            }
            for _ in 0..<max(1, jobs) { addOne() }
            for await report in group {
                for violation in report.violations { print("VIOLATION \(violation)") }
                total.violations += report.violations
                total.outcomes.merge(report.outcomes) { $0 + $1 }
                addOne()
            }
        }
        for (outcome, count) in total.outcomes.sorted(by: { $0.key < $1.key }) { print("\(outcome): \(count)") }
        print(
            "simulate --damage: \(seeds.count) seeds, \(total.outcomes.values.reduce(total.violations.count, +)) cases, "
                + "\(total.violations.count) violations, \(Int(Date().timeIntervalSince(began))) s")
        if !total.violations.isEmpty { print("replay: simulate --damage --seed SEED --trace") }
        return total.violations.isEmpty
    }
}
