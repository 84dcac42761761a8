import EtcdGoText
import EtcdWireFormat

/// A protobuf message, read as Kubernetes would write it in JSON. It points into the bytes that it was made from.
struct StoredMessage {
    typealias Name = Document.Name

    enum Value {
        case number(Int64)
        case bytes(UnsafeRawBufferPointer)

        var number: Int64? { if case .number(let number) = self { number } else { nil } }
        var bytes: UnsafeRawBufferPointer? { if case .bytes(let bytes) = self { bytes } else { nil } }
        var text: String? { bytes.map { String(decoding: $0, as: UTF8.self) } }
        var message: StoredMessage? { bytes.flatMap { try? StoredMessage($0) } }
        var isZero: Bool { number == 0 || bytes?.isEmpty == true }
    }

    /// The years 1 to 9999, which RFC 3339 can write.
    private static let seconds: ClosedRange<Int64> = -62_135_596_800...253_402_300_799
    /// Built-in types nest a dozen deep. A message and its list take two of a document's levels.
    private static let deepest = Document.deepest / 2 - 2

    private var values: [Int: [Value]] = [:]

    init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        var reader = WireReader(bytes)
        while let tag = try reader.next() {
            let value: Value
            switch tag.type {
            case .varint: value = .number(try reader.int64(tag))
            case .fixed32, .fixed64:
                let start = reader.offset
                try reader.skip(tag)
                value = .number(bytes[start..<reader.offset].reversed().reduce(0) { $0 << 8 | Int64($1) })
            default: value = .bytes(try reader.bytes(tag))
            }
            values[tag.field, default: []].append(value)
        }
    }

    subscript(number: Int) -> Value? { values[number]?.last }

    /// A field that is unknown, or does not hold what the table says, keeps its number.
    func members(_ fields: [TypeTable.Field], depth: Int = 0) -> [Name: Document] {
        var (members, unknown) = ([Name: Document](), values)
        var inlined: [(number: Int, members: [Name: Document])] = []
        for field in fields {
            guard let found = values[field.number] else {
                if field.isNullIfAbsent { members[Name(field.name)] = .null }
                continue
            }
            guard let document = Self.document(found, of: field, depth: depth) else { continue }
            unknown[field.number] = nil
            if field.name.isEmpty {
                inlined.append((field.number, document.members))
            } else if !field.omitsZero || found.last?.isZero == false {
                members[Name(field.name)] = document
            }
        }
        for (number, found) in unknown {
            let guesses = found.map { Self.guess($0, depth: depth) }
            members[Name("field \(number)")] = guesses.count == 1 ? guesses[0] : .list(guesses)
        }
        for (number, inner) in inlined {
            for (name, member) in inner {
                members[name.text.hasPrefix("field ") ? Name("\(name.text) of \(number)") : name] = member
            }
        }
        return members
    }

    private static func document(_ values: [Value], of field: TypeTable.Field, depth: Int) -> Document? {
        func read(_ value: Value) -> Document? {
            if let scalar = field.scalar { return document(value, as: scalar) }
            guard depth < deepest, let message = value.message else { return nil }
            return .object(message.members(TypeTable.types[field.content] ?? [], depth: depth + 1))
        }
        if field.isList {
            let items = values.compactMap(read)
            return items.count == values.count ? .list(items) : nil
        }
        guard field.isMap else { return values.last.flatMap(read) }
        var members: [Name: Document] = [:]
        for value in values {
            guard let entry = value.message, let name = entry[1]?.text,
                let member = read(entry[2] ?? .bytes(UnsafeRawBufferPointer(start: nil, count: 0)))
            else { return nil }
            members[Name(name)] = member
        }
        return .object(members)
    }

    private static func document(_ value: Value, as scalar: TypeTable.Scalar) -> Document? {
        switch scalar {
        case .string: value.text.map(Document.text)
        case .bytes: value.bytes.map { .text(Base64.encode(Array($0))) }
        case .bool: value.number.map { .literal(String($0 != 0)) }
        case .int: value.number.map { .literal(String($0)) }
        case .time, .microTime: value.isZero ? .null : value.message?.time(withFraction: scalar == .microTime)
        case .quantity: value.message?[1]?.text.map(Document.text)
        case .intOrString:
            value.message.map { $0[1]?.number == 1 ? .text($0[3]?.text ?? "") : .literal(String($0[2]?.number ?? 0)) }
        case .json: value.isZero ? .null : value.message?[1]?.bytes.flatMap { Document(json: Array($0)) }
        case .strings: value.message.map { .list($0.values[1, default: []].compactMap(\.text).map(Document.text)) }
        }
    }

    private func time(withFraction: Bool) -> Document? {
        let (seconds, nanoseconds) = (self[1]?.number ?? 0, self[2]?.number ?? 0)
        guard Self.seconds.contains(seconds), (0..<1_000_000_000).contains(nanoseconds) else { return nil }
        let fraction = withFraction ? "." + Digits.padded(nanoseconds / 1_000, 6) : ""
        return .text("\(GoTime.dateAndTime(seconds: seconds))\(fraction)Z")
    }

    /// Text if it looks like text, otherwise a message if it can be one. A line feed is also the tag of a first field.
    private static func guess(_ value: Value, depth: Int) -> Document {
        guard let bytes = value.bytes else { return .literal(String(value.number ?? 0)) }
        if bytes.first != 0x0A, bytes.allSatisfy({ $0 >= 0x20 || $0 == 0x0A || $0 == 0x09 }),
            let text = String(validating: bytes, as: UTF8.self)
        {
            return .text(text)
        }
        guard depth < deepest, let message = value.message else {
            return .text("base64:\(Base64.encode(Array(bytes)))")
        }
        return .object(message.members([], depth: depth + 1))
    }
}
