/// Ids for requests and leases that differ from those of all other members and of earlier runs: the member's low bits,
/// the time at which the run began, and a count (etcd's `idutil`).
///
/// A member has two series, which never overlap: one for its own proposals and one for its clients' requests.
package struct RequestIDs: Sendable {
    /// What the ids are for.
    package enum Series: UInt64, Sendable {
        case clients = 0
        case member = 1
    }

    private var last: UInt64

    /// Ids of a run that began at `milliseconds` since 1970.
    package init(memberID: UInt64, startedAt milliseconds: UInt64, series: Series) {
        let time = milliseconds & 0xff_ffff_ffff
        last = (memberID & 0xffff) << 48 | time << 8 | series.rawValue
    }

    /// The distance between two ids of a series.
    package static let stride: UInt64 = 2

    /// The last id that was given; the next is ``stride`` above.
    package var current: UInt64 { last }

    /// The next id; never zero.
    package mutating func next() -> UInt64 {
        last &+= Self.stride
        return last
    }
}
