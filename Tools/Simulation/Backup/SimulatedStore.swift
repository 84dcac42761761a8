import EtcdObjectStore

/// An object store that fails, loses responses, creates objects long after it was asked to, and lets others work between two calls.
final class SimulatedStore: ObjectStore, @unchecked Sendable {
    var objects: [String: [UInt8]] = [:]
    /// One call in so many fails; 0 for none.
    var failsOneIn = 0
    var isAway = false
    /// Runs before each call.
    var beforeCall: () -> Void = {}
    private let simulator: Simulator
    private var random: SimulationRandom

    init(simulator: Simulator) {
        self.simulator = simulator
        random = simulator.makeRandom()
    }

    /// The objects as they are now, in a store that never fails.
    func copy() -> SimulatedStore {
        let copy = SimulatedStore(simulator: simulator)
        copy.objects = objects
        return copy
    }

    private var fails: Bool { failsOneIn > 0 && random.one(in: failsOneIn) }

    private func call() throws(ObjectStoreError) {
        beforeCall()
        if isAway || fails { throw ObjectStoreError(.transient, "the store fails", isSilence: isAway) }
    }

    func create(_ name: String, _ bytes: [UInt8]) throws(ObjectStoreError) -> Creation {
        try call()
        guard fails else { return put(name, bytes) }
        switch random.below(3) {
        case 0: _ = put(name, bytes)
        case 1: simulator.after(random.within(1_000...4_000_000)) { [self] in _ = put(name, bytes) }
        default: break
        }
        return .unknown(ObjectStoreError(.transient, Self.lostResponse))
    }

    static let lostResponse = "the response is lost"

    private func put(_ name: String, _ bytes: [UInt8]) -> Creation {
        guard objects[name] == nil else { return .exists }
        objects[name] = bytes
        return .created
    }

    func upload(_ name: String) throws(ObjectStoreError) -> any ObjectUpload {
        try call()
        return Upload(store: self, name: name)
    }

    func open(_ name: String) throws(ObjectStoreError) -> (any ByteSource)? {
        try call()
        return objects[name].map { ArraySource($0, chunkSize: random.pick([700, 1 << 20])) }
    }

    func list(prefix: String, after: String?, limit: Int) throws(ObjectStoreError) -> ObjectPage {
        try call()
        let names = objects.keys.filter { $0.hasPrefix(prefix) && $0 > after ?? "" }.sorted()
        let page = names.prefix(min(limit, random.pick([3, 10, 1000])))
        return ObjectPage(
            objects: page.map { .init(name: $0, size: objects[$0]?.count ?? 0) }, hasMore: page.count < names.count)
    }

    func delete(_ name: String) throws(ObjectStoreError) {
        try call()
        objects[name] = nil
        if fails { throw ObjectStoreError(.transient, Self.lostResponse) }
    }

    func cancel() {}

    private final class Upload: ObjectUpload {
        private let store: SimulatedStore
        private let name: String
        private var bytes: [UInt8] = []

        init(store: SimulatedStore, name: String) { (self.store, self.name) = (store, name) }

        func write(_ more: ArraySlice<UInt8>) { bytes += more }
        func commit() throws(ObjectStoreError) -> Creation { try store.create(name, bytes) }
        func abandon() {}
    }
}
