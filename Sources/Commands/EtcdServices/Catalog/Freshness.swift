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

    private static let listingAgain = "the keys are being listed again"

    private let layouts: Range<Int>
    private var neverListed: Set<Int>
    /// The layouts that were listed before an outage. The cluster may have been restored meanwhile, which a watch does not notice
    /// once the revision has caught up.
    private var doubted: Set<Int> = []
    /// Why each layout's watch has ended, until its keys are listed again.
    private var interruptions: [Int: String] = [:]
    private var readFailure: String?

    init(layouts: Int) {
        self.layouts = 0..<layouts
        neverListed = Set(self.layouts)
    }

    var state: State { !neverListed.isEmpty ? .loading : reason == nil ? .current : .stale }
    var reason: String? {
        readFailure ?? interruptions.min { $0.key < $1.key }?.value ?? (doubted.isEmpty ? nil : Self.listingAgain)
    }

    mutating func interrupted(layout: Int, reason: String) { interruptions[layout] = reason }

    mutating func beganListing(layout: Int) {
        interruptions[layout] = neverListed.contains(layout) ? nil : Self.listingAgain
        doubted.remove(layout)
    }

    mutating func listed(layout: Int) {
        neverListed.remove(layout)
        interruptions[layout] = nil
    }

    /// - Parameter gap: the time since the read before it ended. A long one means that this process did not run.
    mutating func read(failure: String?, after gap: Duration = .zero) {
        readFailure = failure
        if failure != nil || gap > Self.interval + Self.timeout { doubted = Set(layouts) }
    }

    /// The layouts whose watches must now give way to a new listing. One that is under way ends first, or a slow cluster would
    /// never be listed.
    mutating func takeLayoutsToList() -> [Int] {
        guard readFailure == nil else { return [] }
        let due = doubted.filter { !neverListed.contains($0) && interruptions[$0] == nil }.sorted()
        for layout in due { beganListing(layout: layout) }
        return due
    }
}
