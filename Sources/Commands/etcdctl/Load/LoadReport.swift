import EtcdCommandLine
import EtcdGoText

/// Latencies and failures of a run, printed in the format of etcd's `benchmark`.
struct LoadReport: Sendable {
    /// The timing of one call.
    struct Call: Sendable {
        /// Seconds since the load began.
        var start: Double
        var end: Double
    }

    private(set) var calls: [Call] = []
    private(set) var failures: [String: Int] = [:]
    /// How long everything took.
    var seconds = 0.0

    mutating func add(_ call: Call) { calls.append(call) }
    mutating func add(failure: String) { failures[failure, default: 0] += 1 }

    /// Adds another caller's results.
    mutating func merge(_ other: LoadReport) {
        calls += other.calls
        failures.merge(other.failures, uniquingKeysWith: +)
    }

    // MARK: Statistics

    /// The latency of each call in seconds, sorted.
    var latencies: [Double] { calls.map { $0.end - $0.start }.sorted() }
    var rate: Double { seconds > 0 ? Double(calls.count) / seconds : 0 }
    var slowest: Double { calls.lazy.map { $0.end - $0.start }.max() ?? 0 }
    var average: Double { calls.isEmpty ? 0 : calls.reduce(0) { $0 + $1.end - $1.start } / Double(calls.count) }
    var deviation: Double {
        guard !calls.isEmpty else { return 0 }
        let average = average
        let squares = calls.reduce(0) { sum, call in
            let distance = call.end - call.start - average
            return sum + distance * distance
        }
        return (squares / Double(calls.count)).squareRoot()
    }

    // MARK: Text

    private static let shares = [10, 25, 50, 75, 90, 95, 99, 99.9]
    private static let bars = 10
    private static let maximumBar = 40

    /// The report, with a line per second if `eachSecond`. `number` formats seconds and rates.
    func text(eachSecond: Bool = false, began: Int = 0, number: (Double) -> String) -> String {
        var text = ""
        let sorted = latencies
        if let fastest = sorted.first, let slowest = sorted.last {
            text += "\nSummary:\n"
            for (name, value) in [
                ("Total", seconds), ("Slowest", slowest), ("Fastest", fastest), ("Average", average),
                ("Stddev", deviation),
            ] { text += "  \(name):\t\(number(value)) secs.\n" }
            text += "  Requests/sec:\t\(number(rate))\n"
            text += Self.histogram(sorted, fastest, slowest, number)
            text += Self.distribution(sorted, number)
            if eachSecond { text += secondBySecond(began) }
        }
        if !failures.isEmpty {
            text += "\nError distribution:\n"
            for (message, count) in failures.sorted(by: { $0.key < $1.key }) { text += "  [\(count)]\t\(message)\n" }
        }
        return text
    }

    private static func histogram(
        _ sorted: [Double], _ fastest: Double, _ slowest: Double, _ number: (Double) -> String
    ) -> String {
        let width = (slowest - fastest) / Double(bars)
        var limits = (0..<bars).map { fastest + width * Double($0) }
        limits.append(slowest)
        var counts = [Int](repeating: 0, count: limits.count)
        var place = 0
        for latency in sorted {
            while place < bars, latency > limits[place] { place += 1 }
            counts[place] += 1
        }
        let most = max(1, counts.max() ?? 1)
        return "\nResponse time histogram:\n"
            + zip(limits, counts).map { limit, count in
                "  \(number(limit)) [\(count)]\t|\(String(repeating: "∎", count: count * maximumBar / most))\n"
            }.joined()
    }

    private static func distribution(_ sorted: [Double], _ number: (Double) -> String) -> String {
        "\nLatency distribution:\n"
            + shares.compactMap { share in
                let place = Int((share * Double(sorted.count) / 100).rounded(.up))
                guard place < sorted.count, sorted[place] > 0 else { return nil }
                let name = share == share.rounded() ? "\(Int(share))" : "\(share)"
                return "  \(name)% in \(number(sorted[place])) secs.\n"
            }.joined()
    }

    private func secondBySecond(_ began: Int) -> String {
        var seconds: [Int: [Double]] = [:]
        for call in calls { seconds[Int(call.start), default: []].append(call.end - call.start) }
        var text = "\nSample in one second (unix latency throughput):\n"
        text += "UNIX-SECOND,MIN-LATENCY-MS,AVG-LATENCY-MS,MAX-LATENCY-MS,AVG-THROUGHPUT\n"
        guard let first = seconds.keys.min(), let last = seconds.keys.max() else { return text }
        func written(_ seconds: Double) -> String { GoDuration.text(.nanoseconds(Int64(seconds * 1e9))) }
        for second in first...last {
            let latencies = seconds[second] ?? []
            let average = latencies.isEmpty ? 0 : latencies.reduce(0, +) / Double(latencies.count)
            text +=
                "\(began + second),\(written(latencies.min() ?? 0)),\(written(average)),\(written(latencies.max() ?? 0)),"
                + "\(latencies.count)\n"
        }
        return text + "\n"
    }
}
