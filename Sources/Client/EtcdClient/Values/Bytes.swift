extension Etcd {
    /// A key or a value as etcd stores it: any bytes, often text.
    ///
    ///     let greeting: Bytes = "hello"
    ///     greeting.string                    // "hello"
    ///     Array(greeting)                    // [104, 101, 108, 108, 111]
    public struct Bytes: Hashable, Sendable {
        /// The bytes.
        public var array: [UInt8]

        /// Wraps `array`.
        public init(_ array: [UInt8] = []) {
            self.array = array
        }

        /// The bytes of `text` in UTF-8.
        public init(_ text: some StringProtocol) {
            array = Array(text.utf8)
        }

        /// The bytes as text. Invalid UTF-8 is replaced by U+FFFD.
        public var string: String { String(decoding: array, as: UTF8.self) }
    }
}

extension Etcd.Bytes: ExpressibleByStringLiteral, ExpressibleByStringInterpolation {
    public init(stringLiteral value: String) { self.init(value) }
}

extension Etcd.Bytes: RandomAccessCollection {
    public var startIndex: Int { 0 }
    public var endIndex: Int { array.count }
    public subscript(position: Int) -> UInt8 { array[position] }
    public func withContiguousStorageIfAvailable<Result>(
        _ body: (UnsafeBufferPointer<UInt8>) throws -> Result
    ) rethrows -> Result? {
        try array.withUnsafeBufferPointer(body)
    }
}

extension Etcd.Bytes: Comparable {
    /// The order in which etcd lists keys.
    public static func < (one: Etcd.Bytes, other: Etcd.Bytes) -> Bool {
        one.array.lexicographicallyPrecedes(other.array)
    }
}

extension Etcd.Bytes: CustomStringConvertible {
    /// The text, with bytes that are not UTF-8 as `\xff`.
    public var description: String {
        if let text = String(validating: array, as: UTF8.self) { return text }
        let digits = Array("0123456789abcdef")
        return array.reduce(into: "") { text, byte in
            if byte >= 0x20, byte < 0x7F {
                text.append(Character(UnicodeScalar(byte)))
            } else {
                text += "\\x\(digits[Int(byte >> 4)])\(digits[Int(byte & 15)])"
            }
        }
    }
}

extension Etcd {
    /// A type that can be a key or a value: strings, bytes, or your own conforming types.
    public protocol BytesConvertible: Sendable {
        /// The bytes to store.
        var etcdBytes: [UInt8] { get }
    }
}

extension Etcd.Bytes: Etcd.BytesConvertible {
    public var etcdBytes: [UInt8] { array }
}

extension String: Etcd.BytesConvertible {
    public var etcdBytes: [UInt8] { Array(utf8) }
}

extension Substring: Etcd.BytesConvertible {
    public var etcdBytes: [UInt8] { Array(utf8) }
}

extension Array: Etcd.BytesConvertible where Element == UInt8 {
    public var etcdBytes: [UInt8] { self }
}

extension ArraySlice: Etcd.BytesConvertible where Element == UInt8 {
    public var etcdBytes: [UInt8] { Array(self) }
}
