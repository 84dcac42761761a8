/// When each write of a resource is due, whatever became of those before it, and which object it changes.
struct WriteSchedule: Sendable {
    /// Bounds the client's memory, and keeps all resources together under the 5,000 unapplied entries at which etcd
    /// refuses writes. Further writes wait, and their latency includes that.
    static let maximumInFlight = 1_000

    let resource: KubernetesMix.Resource
    /// The last known revision of each object. Empty for events, which are only created.
    private(set) var revisions: [Int]
    private(set) var newest = 0
    private(set) var started = 0
    private var inFlight: Set<Int> = []
    /// Objects with a failed write, which may yet have happened.
    private var doubtful: Set<Int> = []

    init(_ resource: KubernetesMix.Resource, revisions: [Int]) {
        (self.resource, self.revisions) = (resource, revisions)
    }

    var nextDue: Double { Double(started) / resource.rate }

    /// The next write, if it is due and there is room.
    mutating func start(at now: Double) -> StampedValues.Stamp? {
        guard nextDue <= now, inFlight.count < min(Self.maximumInFlight, resource.count) else { return nil }
        var object =
            switch resource.kind {
            case .leases, .nodes: started % resource.count
            case .pods: Int(StampedValues.scrambled(started) % UInt64(resource.count))
            case .events: resource.count + started
            }
        while !inFlight.insert(object).inserted { object = (object + 1) % resource.count }
        defer { started += 1 }
        return .init(object: object, replaced: resource.kind == .events ? 0 : revisions[object], due: nextDue)
    }

    /// `revision` is nil if the call failed.
    mutating func finish(_ object: Int, revision: Int?) {
        inFlight.remove(object)
        guard resource.kind != .events else { return }
        if let revision {
            doubtful.remove(object)
            (revisions[object], newest) = (revision, max(newest, revision))
        } else {
            doubtful.insert(object)
        }
    }

    /// A write found another revision than it expected. Only an earlier failed write explains that.
    func checkConflict(_ write: StampedValues.Stamp, found: Int) throws(Shortfall) {
        guard doubtful.contains(write.object), found > write.replaced else {
            let key = String(decoding: resource.key(write.object), as: UTF8.self)
            throw Shortfall(.correctness, "\(key) has revision \(found) instead of \(write.replaced)")
        }
    }
}
