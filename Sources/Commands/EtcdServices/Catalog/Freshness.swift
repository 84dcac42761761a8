/// Whether the copy of a cluster is current. A watch is silent both when nothing changes and when the cluster is away, so a
/// linearizable read at an interval tells the two apart.
struct Freshness: Equatable, Sendable {
    enum State: String, Sendable {
        /// Not every layout has been listed yet.
        case loading
        case current
        /// What was last known.
        case stale
    }

    /// The pause between two reads.
    static let interval = Duration.seconds(1)
    /// A read waits through an ordinary election, or for a member other than a frozen one.
    static let timeout = Duration.seconds(3)

    private var neverListed: Set<Int>
    /// Why each layout's watch has ended, until its keys are listed again.
    private var interruptions: [Int: String] = [:]
    private var readFailure: String?

    init(layouts: Int) { neverListed = Set(0..<layouts) }

    var state: State { !neverListed.isEmpty ? .loading : reason == nil ? .current : .stale }
    var reason: String? { readFailure ?? interruptions.min { $0.key < $1.key }?.value }

    mutating func interrupted(layout: Int, reason: String) { interruptions[layout] = reason }

    mutating func beganListing(layout: Int) {
        interruptions[layout] = neverListed.contains(layout) ? nil : "the keys are being listed again"
    }

    mutating func listed(layout: Int) {
        neverListed.remove(layout)
        interruptions[layout] = nil
    }

    mutating func read(failure: String?) { readFailure = failure }
}
