import EtcdInvariants
import Synchronization

/// The type of a metric, as Prometheus' text format names it.
package enum MetricKind: String, Sendable {
    case counter, gauge, histogram
}

/// Something that writes the samples of one series, or of one histogram.
protocol Instrument: Sendable {
    func write(_ name: String, labels: String, to text: inout String)
}

/// A number that only grows. Adding is one relaxed atomic addition.
package final class Counter: Instrument {
    private let number = Cells(1)

    package init() {}

    package func add(_ amount: Int = 1) { number.add(UInt64(max(0, amount)), at: 0) }

    package var value: UInt64 { number[0] }

    func write(_ name: String, labels: String, to text: inout String) {
        text += "\(name)\(labels.braced) \(Double(value).goText)\n"
    }
}

/// A number that goes up and down.
package final class Gauge: Instrument {
    private let number = Atomic<Int>(0)

    package init() {}

    package func set(_ value: Int) { number.store(value, ordering: .relaxed) }

    package func set(_ value: Bool) { set(value ? 1 : 0) }

    package func add(_ amount: Int) { number.wrappingAdd(amount, ordering: .relaxed) }

    package var value: Int { number.load(ordering: .relaxed) }

    func write(_ name: String, labels: String, to text: inout String) {
        text += "\(name)\(labels.braced) \(Double(value).goText)\n"
    }
}

/// How observed values spread over buckets with given upper bounds. Observing takes no lock: the readers of a histogram
/// may see the count of an observation before its part of the sum.
package final class Histogram: Instrument {
    let bounds: [Double]
    /// The count of each bucket, followed by the sum of all values.
    private let cells: Cells

    /// - Parameter bounds: the upper bounds of the buckets, rising; the bucket without a bound is added.
    package init(bounds: [Double]) {
        invariant(zip(bounds, bounds.dropFirst()).allSatisfy { $0 < $1 }, "a histogram's bounds must increase")
        self.bounds = bounds
        cells = Cells(bounds.count + 2)
    }

    /// Records `value`, `times` times.
    package func observe(_ value: Double, times: Int = 1) {
        guard times > 0 else { return }
        var bucket = 0
        while bucket < bounds.count && value > bounds[bucket] { bucket += 1 }
        cells.add(UInt64(times), at: bucket)
        cells.add(fraction: value * Double(times), at: bounds.count + 1)
    }

    /// Records a duration, in a histogram whose unit is the second.
    package func observe(nanoseconds: Int64, times: Int = 1) {
        observe(Double(max(0, nanoseconds)) / 1e9, times: times)
    }

    /// How many values were recorded.
    package var count: UInt64 { (0...bounds.count).reduce(0) { $0 + cells[$1] } }

    func write(_ name: String, labels: String, to text: inout String) {
        let separator = labels.isEmpty ? "" : ","
        var total: UInt64 = 0
        for index in 0...bounds.count {
            total += cells[index]
            let bound = index < bounds.count ? bounds[index].goText : "+Inf"
            text += "\(name)_bucket{\(labels)\(separator)le=\"\(bound)\"} \(total)\n"
        }
        text += "\(name)_sum\(labels.braced) \(cells.fraction(at: bounds.count + 1).goText)\n"
        text += "\(name)_count\(labels.braced) \(total)\n"
    }
}

/// Bounds of histograms.
package enum Buckets {
    /// `count` bounds from `start` on, each `factor` times the one before.
    package static func exponential(_ start: Double, _ factor: Double, _ count: Int) -> [Double] {
        var bound = start
        return (0..<count).map { _ in
            defer { bound *= factor }
            return bound
        }
    }

    /// What etcd uses for most waits for a disk: 1 ms to 8.192 s.
    package static let disk = exponential(0.001, 2, 14)
    /// What etcd uses for work in memory: 0.1 ms to 52.4288 s.
    package static let memory = exponential(0.0001, 2, 20)
    /// The default of Prometheus' clients.
    package static let usual = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10]
}

extension String {
    /// A series' labels with their braces; nothing when it has none.
    fileprivate var braced: String { isEmpty ? "" : "{\(self)}" }
}
