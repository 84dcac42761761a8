extension Etcd {
    /// A distributed FIFO queue: each element goes to one consumer. If a dequeue fails without a response, the element
    /// may be lost.
    public struct Queue: Sendable {
        let etcd: Etcd
        let name: String

        /// Adds an element at the end.
        public func enqueue(_ value: some BytesConvertible) async throws {
            // The key is named after the time, which may collide with another producer's.
            var time = etcd.unixNanoseconds
            while try await !etcd.transaction(
                if: [.missing("\(name)/\(time)")], then: [.put("\(name)/\(time)", value)]
            ).succeeded {
                time = max(time + 1, etcd.unixNanoseconds)
            }
        }

        /// Removes and returns the first element, waiting if the queue is empty.
        public func dequeue() async throws -> Bytes { try await etcd.takeFirst(below: name + "/", by: .modRevision) }
    }
}

extension Etcd {
    /// A distributed priority queue: each element goes to one consumer, the lowest priority number first.
    public struct PriorityQueue: Sendable {
        let etcd: Etcd
        let name: String

        /// Adds an element after all others of the same priority.
        public func enqueue(_ value: some BytesConvertible, priority: UInt16) async throws {
            let prefix = "\(name)/\(Self.padded(Int(priority), 5))"
            // Every enqueue writes this key, so that concurrent ones detect the conflict.
            let mark = "__" + prefix
            while true {
                var last = Read(.prefix(prefix))
                last.order = .descending(by: .key)
                last.limit = 1
                last.content = .keys
                let listing = try await etcd.read(last)
                let number = listing.first.flatMap { Int($0.key.string.split(separator: "/").last ?? "") } ?? -1
                guard number < .max else {
                    throw EtcdError(.outOfRange, "the sequence numbers under \(prefix) are exhausted")
                }
                let result = try await etcd.transaction(
                    if: [.modRevision(mark) < listing.header.revision + 1],
                    then: [.put(mark, ""), .put("\(prefix)/\(Self.padded(number + 1, 16))", value)])
                if result.succeeded { return }
            }
        }

        /// Removes and returns the element with the lowest priority number, waiting if the queue is empty.
        public func dequeue() async throws -> Bytes { try await etcd.takeFirst(below: name + "/", by: .key) }

        private static func padded(_ number: Int, _ length: Int) -> String {
            let digits = String(number)
            return String(repeating: "0", count: max(0, length - digits.count)) + digits
        }
    }
}

extension Etcd {
    /// The queue with this name, compatible with that of etcd's own client.
    public func queue(_ name: String) -> Queue { Queue(etcd: self, name: name) }

    /// The priority queue with this name, compatible with that of etcd's own client.
    public func priorityQueue(_ name: String) -> PriorityQueue { PriorityQueue(etcd: self, name: name) }

    /// Deletes the first key with `prefix` and returns its value. Waits for one if there is none.
    fileprivate func takeFirst(below prefix: String, by order: Read.Field) async throws -> Bytes {
        var first = Read(.prefix(prefix))
        first.order = .ascending(by: order)
        first.limit = 1
        var listing = try await read(first)
        while true {
            if let pair = listing.first {
                try Task.checkCancellation()
                // Another consumer may have been faster. A cancellation must not lose an element that was already
                // removed.
                let result = try await shielded {
                    try await transaction(if: [.unchanged(pair)], then: [.delete(pair.key)])
                }
                if result.succeeded { return pair.value }
            } else {
                try await waitForChange(of: .prefix(prefix), after: listing.header.revision, leavingOut: .deletions)
            }
            listing = try await retrying { try await read(first) }
        }
    }
}
