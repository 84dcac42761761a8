import EtcdCommandLine
import EtcdMessages
import EtcdWireFormat

/// A response as the member sent it.
struct Reply: Sendable {
    let method: EtcdMethod
    let bytes: [UInt8]

    /// The response's fields.
    func message<Field>(_ type: Field.Type) throws -> Message<Field> { try Message(bytes) }

    var header: ResponseHeader {
        get throws { try message(Fields.RangeResponse.self).header }
    }
}

/// An encoded message with access to its fields by name. A missing field is zero or empty.
struct Message<Field: MessageField> {
    private enum Value {
        case number(UInt64)
        case bytes([UInt8])
    }

    private var fields: [(number: Int, value: Value)] = []

    init(_ bytes: [UInt8]) throws {
        fields = try bytes.withUnsafeBytes { bytes in
            var fields: [(number: Int, value: Value)] = []
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.type {
                case .varint: fields.append((tag.field, .number(try reader.varint(tag))))
                case .bytes: fields.append((tag.field, .bytes(try reader.byteArray(tag))))
                case .fixed32, .fixed64: try reader.skip(tag)
                }
            }
            return fields
        }
    }

    func number(_ field: Field) -> UInt64 {
        for case (field.rawValue, .number(let number)) in fields.reversed() { return number }
        return 0
    }

    func signed(_ field: Field) -> Int64 { Int64(bitPattern: number(field)) }
    func flag(_ field: Field) -> Bool { number(field) != 0 }
    func has(_ field: Field) -> Bool { fields.contains { $0.number == field.rawValue } }

    /// All values of a repeated bytes, string or message field.
    func all(_ field: Field) -> [[UInt8]] { all(numbered: field.rawValue) }

    private func all(numbered field: Int) -> [[UInt8]] {
        fields.compactMap { number, value in
            if number == field, case .bytes(let bytes) = value { bytes } else { nil }
        }
    }

    func bytes(_ field: Field) -> [UInt8] { all(field).last ?? [] }
    func texts(_ field: Field) -> [String] { all(field).map { String(decoding: $0, as: UTF8.self) } }
    func text(_ field: Field) -> String { texts(field).last ?? "" }
    func messages<Inner>(_ field: Field, of type: Inner.Type) throws -> [Message<Inner>] {
        try all(field).map { bytes in try Message<Inner>(bytes) }
    }

    /// The key-value pairs in a field.
    func pairs(_ field: Field) throws -> [KeyValue] {
        try all(field).map { bytes in
            try bytes.withUnsafeBytes { bytes in try KeyValue(decoding: bytes) }
        }
    }

    /// A response's header, which is the same field in all responses.
    var header: ResponseHeader {
        get throws {
            let bytes = all(numbered: Fields.RangeResponse.header.rawValue).last ?? []
            return try bytes.withUnsafeBytes { bytes in try ResponseHeader(decoding: bytes) }
        }
    }
}

extension WireWriter {
    mutating func varint(_ field: some MessageField, _ value: UInt64) { varint(field.rawValue, value) }
    mutating func int64(_ field: some MessageField, _ value: Int64) { int64(field.rawValue, value) }
    mutating func bool(_ field: some MessageField, _ value: Bool) { bool(field.rawValue, value) }
    mutating func bytes(_ field: some MessageField, _ value: [UInt8]) { bytes(field.rawValue, value) }
    mutating func alwaysBytes(_ field: some MessageField, _ value: [UInt8]) { alwaysBytes(field.rawValue, value) }

    /// Writes an argument with the bytes that were typed.
    mutating func string(_ field: some MessageField, _ value: String) { bytes(field, RawText.bytes(value)) }

    /// Writes a message, even an empty one.
    mutating func message(_ field: some MessageField, _ write: (inout WireWriter) -> Void) {
        var inner = WireWriter()
        write(&inner)
        alwaysBytes(field, inner.bytes)
    }
}
