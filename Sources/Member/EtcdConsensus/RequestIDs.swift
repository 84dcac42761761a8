/// Ids for requests and leases that differ from those of all other members and of earlier runs: the member's low bits,
/// the time at which the run began, and a count (etcd's `idutil`).
///
/// A member has three series, which never overlap: the even ids are for its clients' requests, and its two loops share the odd ones.
package struct RequestIDs: Sendable {
    /// What the ids are for.
    package enum Series: UInt64, Sendable {
        case clients = 0
        case member = 1
        case consensus = 3

        /// The distance between two of its ids.
        package var stride: UInt64 { self == .clients ? 2 : 4 }

        /// Whether `id`, which this member has given, is of this series.
        package func contains(_ id: UInt64) -> Bool { id % stride == rawValue }
    }

    private let series: Series
    private var last: UInt64

    /// Ids of a run that began at `milliseconds` since 1970.
    package init(memberID: UInt64, startedAt milliseconds: UInt64, series: Series) {
        self.series = series
        let time = milliseconds & 0xff_ffff_ffff
        last = (memberID & 0xffff) << 48 | time << 8 | series.rawValue
    }

    /// The last id that was given.
    package var current: UInt64 { last }

    /// The next id; never zero.
    package mutating func next() -> UInt64 {
        last &+= series.stride
        return last
    }
}
