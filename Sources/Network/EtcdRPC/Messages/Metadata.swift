import EtcdInvariants

/// The metadata of a call: an ordered list of lower-case names and values. A name may occur several times.
/// Values of names that end in `-bin` are arbitrary bytes; all others are printable ASCII.
///
/// The list is one flat array in wire form, so that a connection whose calls all carry the same fields can share one
/// copy among them. Reading a field is a walk over the list.
public struct Metadata: Sendable, Equatable, ExpressibleByDictionaryLiteral {
    /// Per field: a word with the lengths of name and value, the name, the value as on the wire.
    private(set) var storage: [UInt8]
    /// How many fields there are.
    public private(set) var count: Int

    private static let fieldHeader = 8
    static let maximumNameLength = Int(UInt16.max)

    /// No fields.
    public init() {
        storage = []
        count = 0
    }

    public init(dictionaryLiteral elements: (String, String)...) {
        self.init()
        for (name, value) in elements { add(name, value) }
    }

    init(storage: [UInt8], count: Int) {
        self.storage = storage
        self.count = count
    }

    /// Whether there are no fields.
    public var isEmpty: Bool { count == 0 }

    /// Adds a field after those of the same name. An octet that a header cannot carry becomes `?`, unless the name ends
    /// in `-bin`. `name` must consist of `0-9a-z_-.` (upper-case letters are lowered).
    public mutating func add(_ name: String, _ value: String) {
        add(name, Array(value.utf8))
    }

    /// Adds a field after those of the same name; see `add(_:_:)` for text.
    public mutating func add(_ name: String, _ value: [UInt8]) {
        var lowered: [UInt8] = []
        for byte in name.utf8 {
            switch byte {
            case UInt8(ascii: "A")...UInt8(ascii: "Z"): lowered.append(byte | 0x20)
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"),
                UInt8(ascii: "_"), UInt8(ascii: "."):
                lowered.append(byte)
            default: invariantFailure("Metadata: the name \(name) has a character other than 0-9a-z_-.")
            }
        }
        invariant(
            !lowered.isEmpty && lowered.count <= Self.maximumNameLength, "Metadata: a name has 1 to 65535 characters")
        let wire =
            lowered.hasSuffix("-bin")
            ? BinaryValue.encode(value) : value.map { $0 >= 0x20 && $0 <= 0x7E ? $0 : UInt8(ascii: "?") }
        lowered.withUnsafeBytes { name in
            wire.withUnsafeBytes { value in Self.append(name: name, value: value, to: &storage) }
        }
        count += 1
    }

    /// The first value of `name` as text, nil when there is none.
    public func first(_ name: String) -> String? {
        firstBytes(name).map { String(decoding: $0, as: UTF8.self) }
    }

    /// The first value of `name`, decoded where the name ends in `-bin`; nil when there is none.
    public func firstBytes(_ name: String) -> [UInt8]? {
        var found: [UInt8]?
        forEachField { field, value in
            guard found == nil, field.elementsEqual(name.utf8) else { return }
            found = Self.decoded(field, value)
        }
        return found
    }

    /// Calls `body` with the first value of `name` as it is on the wire, or with nil if there is none, and returns the
    /// result. Nothing is copied. `name` must not end in `-bin`.
    public func withFirst<Result>(_ name: StaticString, _ body: (UnsafeRawBufferPointer?) -> Result) -> Result {
        let wanted = UnsafeRawBufferPointer(start: name.utf8Start, count: name.utf8CodeUnitCount)
        return storage.withUnsafeBytes { bytes in
            var offset = 0
            while offset < bytes.count {
                let (name, value) = Self.field(in: bytes, at: &offset)
                if name.count == wanted.count, name.elementsEqual(wanted) { return body(value) }
            }
            return body(nil)
        }
    }

    /// All values of `name` in order, decoded where the name ends in `-bin`. Several binary values in one field,
    /// separated by commas, count as several.
    public func all(_ name: String) -> [[UInt8]] {
        var values: [[UInt8]] = []
        forEachField { field, value in
            guard field.elementsEqual(name.utf8) else { return }
            if Self.isBinary(field) {
                for part in value.split(separator: UInt8(ascii: ",")) {
                    BinaryValue.decode(part).map { values.append($0) }
                }
            } else {
                values.append(Array(value))
            }
        }
        return values
    }

    /// Every field in order, as name and value, values decoded where the name ends in `-bin`.
    public var fields: [(name: String, value: [UInt8])] {
        var list: [(name: String, value: [UInt8])] = []
        list.reserveCapacity(count)
        forEachField { name, value in
            list.append((String(decoding: name, as: UTF8.self), Self.decoded(name, value)))
        }
        return list
    }

    /// Calls `body` with the name and value of every field, in wire form.
    func forEachField(_ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Void) {
        storage.withUnsafeBytes { bytes in
            var offset = 0
            while offset < bytes.count {
                let (name, value) = Self.field(in: bytes, at: &offset)
                body(name, value)
            }
        }
    }

    /// The field that begins at `offset`. Moves `offset` past it.
    private static func field(
        in bytes: UnsafeRawBufferPointer, at offset: inout Int
    ) -> (name: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
        let lengths = bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
        let (nameLength, valueLength) = (Int(lengths >> 32), Int(lengths & 0xffff_ffff))
        let name = offset + fieldHeader
        let value = name + nameLength
        offset = value + valueLength
        return (
            UnsafeRawBufferPointer(rebasing: bytes[name..<value]),
            UnsafeRawBufferPointer(rebasing: bytes[value..<offset])
        )
    }

    /// Appends one field in wire form to a flat list.
    static func append(name: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, to storage: inout [UInt8]) {
        var end = storage.count
        write(name: name, value: value, to: &storage, at: &end)
    }

    /// Writes one field at `offset`, and moves that past it. `storage` grows if it is too short: one that is used again need not.
    static func write(
        name: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, to storage: inout [UInt8], at offset: inout Int
    ) {
        let (start, end) = (offset + fieldHeader, offset + fieldHeader + name.count + value.count)
        if end > storage.count { storage += repeatElement(0, count: end - storage.count) }
        storage.withUnsafeMutableBytes { bytes in
            bytes.storeBytes(of: UInt64(name.count) << 32 | UInt64(value.count), toByteOffset: offset, as: UInt64.self)
            UnsafeMutableRawBufferPointer(rebasing: bytes[start...]).copyMemory(from: name)
            UnsafeMutableRawBufferPointer(rebasing: bytes[(start + name.count)...]).copyMemory(from: value)
        }
        offset = end
    }

    private static func isBinary(_ name: UnsafeRawBufferPointer) -> Bool { name.suffix(4).elementsEqual("-bin".utf8) }

    private static func decoded(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> [UInt8] {
        guard isBinary(name) else { return Array(value) }
        return BinaryValue.decode(value) ?? []
    }
}

extension [UInt8] {
    fileprivate func hasSuffix(_ text: StaticString) -> Bool {
        text.withUTF8Buffer { suffix($0.count).elementsEqual($0) }
    }
}
