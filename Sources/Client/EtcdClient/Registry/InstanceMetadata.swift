/// An instance's metadata. This library writes an object of strings; other programs write any JSON, and their instances
/// must still be found.
struct InstanceMetadata: Codable {
    /// The key used for metadata that is not an object.
    static let soleName = "value"

    var texts: [String: String]

    init(_ texts: [String: String]) {
        self.texts = texts
    }

    init(from decoder: any Decoder) throws {
        let value = try JSONValue(from: decoder)
        if case .object(let fields) = value {
            texts = fields.compactMapValues(\.text)
        } else {
            texts = value.text.map { [Self.soleName: $0] } ?? [:]
        }
    }

    func encode(to encoder: any Encoder) throws { try texts.encode(to: encoder) }
}

private enum JSONValue: Codable {
    case null
    case bool(Bool)
    case integer(Int64)
    case number(Double)
    case string(String)
    case array([JSONValue])
    case object([String: JSONValue])

    /// Deeper nesting is read as null, so that no entry can exhaust the stack.
    static let maximumDepth = 16

    init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if container.decodeNil() || decoder.codingPath.count > Self.maximumDepth {
            self = .null
        } else if let value = try? container.decode(String.self) {
            self = .string(value)
        } else if let value = try? container.decode(Bool.self) {
            self = .bool(value)
        } else if let value = try? container.decode(Int64.self) {
            self = .integer(value)
        } else if let value = try? container.decode(Double.self) {
            self = .number(value)
        } else if let value = try? container.decode([JSONValue].self) {
            self = .array(value)
        } else {
            self = (try? container.decode([String: JSONValue].self)).map(JSONValue.object) ?? .null
        }
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .null: try container.encodeNil()
        case .bool(let value): try container.encode(value)
        case .integer(let value): try container.encode(value)
        case .number(let value): try container.encode(value)
        case .string(let value): try container.encode(value)
        case .array(let value): try container.encode(value)
        case .object(let value): try container.encode(value)
        }
    }

    /// A string as it is, and anything else but null as JSON.
    var text: String? {
        switch self {
        case .null: nil
        case .string(let text): text
        default: (try? Bytes(json: self))?.string
        }
    }
}
