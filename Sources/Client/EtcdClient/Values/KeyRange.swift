extension Etcd {
    /// A range of keys: a single key, an interval, a prefix, or all keys.
    ///
    ///     try await etcd.list(.prefix("/users/"))
    ///     try await etcd.delete(.range("a", to: "c"))
    public struct KeyRange: Hashable, Sendable {
        /// The first key.
        public private(set) var start: Bytes
        /// The exclusive end: empty for a single key, a single zero byte if unbounded.
        public private(set) var end: Bytes

        private init(_ start: [UInt8], _ end: [UInt8]) {
            // etcd rejects the empty key. The lowest key is a single zero byte.
            self.start = Bytes(start.isEmpty ? [0] : start)
            self.end = Bytes(end)
        }

        /// A range from the fields of etcd's messages.
        package init(key: [UInt8], rangeEnd: [UInt8]) { self.init(wireStart: key, end: rangeEnd) }

        /// A range in etcd's wire form.
        init(wireStart start: [UInt8], end: [UInt8]) {
            self.start = Bytes(start)
            self.end = Bytes(end)
        }

        /// One key.
        public static func key(_ key: some BytesConvertible) -> KeyRange { KeyRange(wireStart: key.etcdBytes, end: []) }

        /// All keys that begin with `prefix`.
        public static func prefix(_ prefix: some BytesConvertible) -> KeyRange {
            let bytes = prefix.etcdBytes
            return KeyRange(bytes, Self.end(ofPrefix: bytes))
        }

        /// All keys from `start` on.
        public static func from(_ start: some BytesConvertible) -> KeyRange { KeyRange(start.etcdBytes, [0]) }

        /// All keys from `start` up to, but not including, `end`.
        public static func range(_ start: some BytesConvertible, to end: some BytesConvertible) -> KeyRange {
            KeyRange(start.etcdBytes, end.etcdBytes)
        }

        /// All keys.
        public static let all = KeyRange([0], [0])

        /// Whether this is a single key.
        public var isSingle: Bool { end.isEmpty }

        /// Whether `key` is in the range.
        public func contains(_ key: Bytes) -> Bool {
            if isSingle { return key == start }
            return key >= start && (end.array == [0] || key < end)
        }

        /// The range end of `prefix`; a zero byte if it has no upper bound.
        static func end(ofPrefix prefix: [UInt8]) -> [UInt8] {
            guard let last = prefix.lastIndex(where: { $0 < 0xFF }) else { return [0] }
            return Array(prefix[..<last]) + [prefix[last] + 1]
        }
    }
}

/// The keys under a prefix, which a client sees without that prefix.
struct Namespace: Hashable, Sendable {
    var prefix: [UInt8] = []

    func full(_ key: [UInt8]) -> [UInt8] { prefix.isEmpty || key.isEmpty ? key : prefix + key }

    func full(_ range: KeyRange) -> KeyRange {
        guard !prefix.isEmpty else { return range }
        // An open-ended range stops at the end of the prefix.
        let end: [UInt8] =
            range.isSingle ? [] : range.end.array == [0] ? KeyRange.end(ofPrefix: prefix) : prefix + range.end.array
        return KeyRange(wireStart: range.start.isEmpty ? [] : prefix + range.start.array, end: end)
    }

    func stripped(_ key: UnsafeRawBufferPointer) -> Bytes {
        Bytes([UInt8](UnsafeRawBufferPointer(rebasing: key[min(prefix.count, key.count)...])))
    }
}
