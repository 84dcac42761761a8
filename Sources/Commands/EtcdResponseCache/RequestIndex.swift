import EtcdMessages
import EtcdWatch

/// Finds the reads whose keys a write touches.
struct RequestIndex {
    private var tree = IntervalTree()
    /// By their ranges' nodes in the tree, which are also its values.
    private var requests: [Int32: Set<RangeRequest>] = [:]

    mutating func add(_ request: RangeRequest) {
        let node = node(of: request)
        tree[node] = node
        requests[node, default: []].insert(request)
    }

    mutating func remove(_ request: RangeRequest) {
        let node = node(of: request)
        requests[node]?.remove(request)
        guard requests[node]?.isEmpty == true else { return }
        requests[node] = nil
        tree.remove(start: request.key, end: Self.end(request.key, request.rangeEnd))
    }

    func requests(touching key: [UInt8], _ rangeEnd: [UInt8]) -> [RangeRequest] {
        var nodes: [Int32] = []
        tree.appendValues(containing: key, to: &nodes)
        let containing = nodes.flatMap { requests[$0] ?? [] }
        guard !rangeEnd.isEmpty else { return containing }
        return containing
            + requests.values.joined().filter {
                key.lexicographicallyPrecedes($0.key) && (rangeEnd == [0] || $0.key.lexicographicallyPrecedes(rangeEnd))
            }
    }

    private mutating func node(of request: RangeRequest) -> Int32 {
        tree.insert(start: request.key, end: Self.end(request.key, request.rangeEnd), value: 0)
    }

    private static func end(_ key: [UInt8], _ rangeEnd: [UInt8]) -> [UInt8]? {
        rangeEnd.isEmpty ? key + [0] : rangeEnd == [0] ? nil : rangeEnd
    }
}
