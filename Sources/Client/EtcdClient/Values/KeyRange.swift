extension Etcd {
    /// Some of etcd's keys: one, all between two, all with a prefix, or all there are.
    ///
    ///     try await etcd.list(.prefix("/users/"))
    ///     try await etcd.delete(.range("a", to: "c"))
    public struct KeyRange: Hashable, Sendable {
        /// The first key.
        public private(set) var start: Bytes
        /// The first key after the range: empty for a single key, a single zero byte if there is none.
        public private(set) var end: Bytes

        private init(_ start: [UInt8], _ end: [UInt8]) {
            // etcd takes no empty key. The least one is a single zero byte.
            self.start = Bytes(start.isEmpty ? [0] : start)
            self.end = Bytes(end)
        }

        /// The range as etcd's messages write it.
        package init(key: [UInt8], rangeEnd: [UInt8]) { self.init(wireStart: key, end: rangeEnd) }

        /// The range as etcd writes it.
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

        /// All keys from `start` to `end`, without `end` itself.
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

        /// The first key after all that begin with `prefix`; a zero byte if there is none.
        static func end(ofPrefix prefix: [UInt8]) -> [UInt8] {
            guard let last = prefix.lastIndex(where: { $0 < 0xFF }) else { return [0] }
            return Array(prefix[..<last]) + [prefix[last] + 1]
        }
    }
}

/// The part of etcd's keys that a client sees, without the prefix that all of them have.
struct Namespace: Hashable, Sendable {
    var prefix: [UInt8] = []

    func full(_ key: [UInt8]) -> [UInt8] { prefix.isEmpty || key.isEmpty ? key : prefix + key }

    func full(_ range: KeyRange) -> KeyRange {
        guard !prefix.isEmpty else { return range }
        // From a key on means to the end of the prefix.
        let end: [UInt8] =
            range.isSingle ? [] : range.end.array == [0] ? KeyRange.end(ofPrefix: prefix) : prefix + range.end.array
        return KeyRange(wireStart: range.start.isEmpty ? [] : prefix + range.start.array, end: end)
    }

    func stripped(_ key: UnsafeRawBufferPointer) -> Bytes {
        Bytes([UInt8](UnsafeRawBufferPointer(rebasing: key[min(prefix.count, key.count)...])))
    }
}
