import EtcdAPI
import EtcdRaftMessages
import EtcdStoreV2

/// What the version-2 keys of the simulated clients must be: a flat map, kept for every entry of the log.
struct StoreV2Model {
    /// The directory of these keys.
    static let directory = "/1/k"

    struct Node {
        var value: String
        /// Nanoseconds since 1970, or 0.
        var expiration: Int64
    }

    /// What a request is answered: the key's value after it and before it, or an error.
    enum Expected: Equatable {
        case success(value: String?, previous: String?)
        case failure(StoreV2Error.Code)
    }

    /// A change as watchers hear of it.
    struct Change: Equatable {
        var key: String
        /// Nil when the key is gone.
        var value: String?
    }

    /// The keys after each entry, and how many changes there were until then, by index from 0 on.
    private(set) var states: [(nodes: [String: Node], changes: Int)] = [([:], 0)]
    private(set) var changes: [Change] = []
    /// By the requests' ids.
    private(set) var expected: [UInt64: Expected] = [:]
    private(set) var nodes: [String: Node] = [:]
    private(set) var expirations = 0

    /// Reads those of the `committed` entries that are new.
    mutating func follow(_ committed: [Entry]) {
        for entry in committed.dropFirst(states.count - 1) {
            let request = entry.data.withUnsafeBytes { bytes -> StoreV2Request? in
                guard entry.type == .normal, (try? RaftRequestView(bytes)) == nil else { return nil }
                return try? StoreV2Request(decoding: bytes)
            }
            if let request { apply(request) }
            states.append((nodes, changes.count))
        }
    }

    private mutating func apply(_ request: StoreV2Request) {
        let key = KeyValueModel.text(request.path)
        if request.method == .sync {
            let expired = nodes.filter { $0.value.expiration != 0 && $0.value.expiration <= request.time }
            for (key, _) in expired.sorted(by: { $0.value.expiration < $1.value.expiration }) { set(key, nil) }
            expirations += expired.count
        } else if key.hasPrefix(Self.directory) {
            expected[request.id] = carryOut(request, key)
        }
    }

    private mutating func carryOut(_ request: StoreV2Request, _ key: String) -> Expected {
        let previous = nodes[key]?.value
        let needsKey = request.method != .put || !request.previousValue.isEmpty || request.previousExists == true
        if needsKey && previous == nil { return .failure(.keyNotFound) }
        if request.previousExists == false && previous != nil { return .failure(.nodeExists) }
        if !request.previousValue.isEmpty && previous != KeyValueModel.text(request.previousValue) {
            return .failure(.compareFailed)
        }
        if request.method == .quorumGet { return .success(value: previous, previous: nil) }
        let node = Node(value: KeyValueModel.text(request.value), expiration: request.expiration)
        set(key, request.method == .delete ? nil : node)
        return .success(value: nodes[key]?.value, previous: previous)
    }

    private mutating func set(_ key: String, _ node: Node?) {
        nodes[key] = node
        changes.append(Change(key: key, value: node?.value))
    }
}

extension StoreV2Model.Expected {
    /// What `result` says.
    init(_ result: Result<StoreV2Event, StoreV2Error>) {
        switch result {
        case .success(let event):
            self = .success(
                value: event.node.value.map(KeyValueModel.text), previous: event.previous?.value.map(KeyValueModel.text)
            )
        case .failure(let error): self = .failure(error.code)
        }
    }
}
