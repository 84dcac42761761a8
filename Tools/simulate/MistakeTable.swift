import Simulation

/// How many seeds it takes until each mistake is noticed, and by what.
struct MistakeTable {
    private struct Row {
        var mistake: Mistake
        /// Nil when no seed has shown it.
        var seeds: UInt64?
        /// What was violated, without the details.
        var violation = ""
    }

    private let settings: SimulationSettings
    private let seeds: Range<UInt64>
    private let jobs: Int

    init(_ settings: SimulationSettings, first: UInt64, seeds: UInt64, jobs: Int) {
        self.settings = settings
        self.seeds = first..<first + seeds
        self.jobs = jobs
    }

    /// Prints the table; returns whether all were noticed.
    func show() async -> Bool {
        var rows: [Row] = []
        await withTaskGroup(of: Row.self) { group in
            var left = Mistake.allCases[...]
            func addOne() {
                guard let mistake = left.popFirst() else { return }
                let (seeds, settings) = (seeds, settings.making(mistake))
                group.addTask { Self.search(mistake, seeds, settings) }
            }
            for _ in 0..<max(1, jobs) { addOne() }
            for await row in group {
                rows.append(row)
                addOne()
            }
        }
        print("| Mistake | Seeds | Noticed as |\n| --- | ---: | --- |")
        for mistake in Mistake.allCases {
            guard let row = rows.first(where: { $0.mistake == mistake }) else { continue }
            print("| `\(mistake)` | \(row.seeds.map { "\($0)" } ?? "more than \(seeds.count)") | \(row.violation) |")
        }
        return rows.allSatisfy { $0.seeds != nil }
    }

    private static func search(_ mistake: Mistake, _ seeds: Range<UInt64>, _ settings: SimulationSettings) -> Row {
        for seed in seeds {
            if let violation = run(seed, settings).violation {
                return Row(mistake: mistake, seeds: seed - seeds.lowerBound + 1, violation: shortened(violation))
            }
        }
        return Row(mistake: mistake)
    }

    /// A violation without its time and without the values that follow a colon or a bracket.
    private static func shortened(_ violation: String) -> String {
        let text = violation.hasPrefix("at ") ? violation.drop { $0 != ":" }.dropFirst(2) : violation[...]
        // What comes before the first colon may be only the member's name.
        let details = text.dropFirst("m1: ".count)
        let end = [": ", " ["].compactMap { details.firstRange(of: $0)?.lowerBound }.min() ?? text.endIndex
        return String(text[..<end])
    }
}
