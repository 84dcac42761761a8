extension Etcd {
    /// A queue that programs share: each element is taken by one of them, the oldest first. If taking one fails for want of an
    /// answer, the element may be gone.
    public struct Queue: Sendable {
        let etcd: Etcd
        let name: String

        /// Adds an element at the end.
        public func enqueue(_ value: some BytesConvertible) async throws {
            // The key is called after the time, which others may have, too.
            var time = etcd.unixNanoseconds
            while try await !etcd.transaction(
                if: [.missing("\(name)/\(time)")], then: [.put("\(name)/\(time)", value)]
            ).succeeded {
                time = max(time + 1, etcd.unixNanoseconds)
            }
        }

        /// Takes the first element, and waits for one if there is none.
        public func dequeue() async throws -> Bytes { try await etcd.takeFirst(below: name + "/", by: .modRevision) }
    }
}

extension Etcd {
    /// A queue that programs share: each element is taken by one of them, that of the lowest number first.
    public struct PriorityQueue: Sendable {
        let etcd: Etcd
        let name: String

        /// Adds an element behind all others of its priority.
        public func enqueue(_ value: some BytesConvertible, priority: UInt16) async throws {
            let prefix = "\(name)/\(Self.padded(Int(priority), 5))"
            // Every addition writes this key, by which others see that theirs came too late.
            let mark = "__" + prefix
            while true {
                var last = Read(.prefix(prefix))
                last.order = .descending(by: .key)
                last.limit = 1
                last.content = .keys
                let listing = try await etcd.read(last)
                let number = listing.first.flatMap { Int($0.key.string.split(separator: "/").last ?? "") } ?? -1
                guard number < .max else {
                    throw EtcdError(.outOfRange, "the last key below \(prefix) leaves no number for another element")
                }
                let result = try await etcd.transaction(
                    if: [.modRevision(mark) < listing.header.revision + 1],
                    then: [.put(mark, ""), .put("\(prefix)/\(Self.padded(number + 1, 16))", value)])
                if result.succeeded { return }
            }
        }

        /// Takes the element of the lowest number, and waits for one if there is none.
        public func dequeue() async throws -> Bytes { try await etcd.takeFirst(below: name + "/", by: .key) }

        private static func padded(_ number: Int, _ length: Int) -> String {
            let digits = String(number)
            return String(repeating: "0", count: max(0, length - digits.count)) + digits
        }
    }
}

extension Etcd {
    /// The queue with this name, which programs with etcd's own client share.
    public func queue(_ name: String) -> Queue { Queue(etcd: self, name: name) }

    /// The queue with priorities with this name, which programs with etcd's own client share.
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
                // Someone else may have been faster. A cancellation must not lose an element that has been taken.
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
