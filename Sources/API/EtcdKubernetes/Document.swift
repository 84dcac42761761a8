import EtcdGoText

/// A JSON value. Numbers keep their digits, and members are written in the order of their names, as by `kubectl`.
package enum Document: Equatable, Sendable {
    /// A number, `true`, `false` or `null`.
    case literal(String)
    case text(String)
    case list([Document])
    case object([Name: Document])

    /// A member's name. It is compared by its bytes, since strings that differ only in their Unicode normalization are equal.
    package struct Name: Hashable, Sendable, ExpressibleByStringLiteral {
        let text: String

        init(_ text: String) { self.text = text }
        package init(stringLiteral text: String) { self.text = text }

        package static func == (one: Name, other: Name) -> Bool { one.text.utf8.elementsEqual(other.text.utf8) }
    }

    package static func == (one: Document, other: Document) -> Bool {
        switch (one, other) {
        case (.literal(let one), .literal(let other)), (.text(let one), .text(let other)): Name(one) == Name(other)
        case (.list(let one), .list(let other)): one == other
        case (.object(let one), .object(let other)): one == other
        default: false
        }
    }

    static let null = literal("null")
    /// Deeper JSON is not read, which keeps the stack and the indentation small.
    static let deepest = 64

    /// Nil unless the bytes are one JSON value, with no name twice in an object: one of the two would not be shown.
    package init?(json: [UInt8]) {
        var tokens = JSONTokens(json)
        guard let document = try? Self.read(&tokens, depth: 0), (try? tokens.peek()) == nil else { return nil }
        self = document
    }

    private static func read(_ tokens: inout JSONTokens, depth: Int) throws(JSONTokens.Malformed) -> Document {
        guard depth <= deepest else { throw tokens.malformed("nested too deeply") }
        if try tokens.take("{") {
            var members: [Name: Document] = [:]
            while let name = try tokens.nextName(isFirst: members.isEmpty) {
                let member = try read(&tokens, depth: depth + 1)
                guard members.updateValue(member, forKey: Name(String(decoding: name, as: UTF8.self))) == nil else {
                    throw tokens.malformed("a repeated name")
                }
            }
            return .object(members)
        }
        if try tokens.take("[") {
            var items: [Document] = []
            while try tokens.hasElement(isFirst: items.isEmpty) { items.append(try read(&tokens, depth: depth + 1)) }
            return .list(items)
        }
        if try tokens.peek() == UInt8(ascii: "\"") {
            return .text(String(decoding: try tokens.string(), as: UTF8.self))
        }
        let word = String(decoding: try tokens.undecodedValue(), as: UTF8.self)
        guard ["true", "false", "null"].contains(word) || isNumber(word) else { throw tokens.malformed("no value") }
        return .literal(word)
    }

    private static func isNumber(_ word: String) -> Bool {
        var rest = word.utf8[...]
        func take(_ choices: String) -> Bool { rest.first.map(choices.utf8.contains) == true && rest.popFirst() != nil }
        func digits() -> Bool {
            let start = rest.startIndex
            while take("0123456789") {}
            return rest.startIndex != start
        }
        _ = take("-")
        guard take("0") || digits(), !take(".") || digits() else { return false }
        guard take("eE") else { return rest.isEmpty }
        _ = take("+-")
        return digits() && rest.isEmpty
    }

    var members: [Name: Document] { if case .object(let members) = self { members } else { [:] } }
    var string: String? { if case .text(let text) = self { text } else { nil } }
    var sortedMembers: [(key: String, value: Document)] {
        members.map { (key: $0.key.text, value: $0.value) }.sorted {
            $0.key.utf8.lexicographicallyPrecedes($1.key.utf8)
        }
    }

    /// The member of a member, and so on. Setting it makes no object on the way.
    subscript(path: [String]) -> Document? {
        get { path.reduce(Optional(self)) { $0?.members[Name($1)] } }
        set {
            guard case .object(var members) = self, let name = path.first.map({ Name($0) }) else { return }
            // Leaves the dictionary one owner, so that it is not copied.
            self = .null
            if path.count == 1 { members[name] = newValue } else { members[name]?[Array(path.dropFirst())] = newValue }
            self = .object(members)
        }
    }

    /// On one line, without control characters.
    package var json: String {
        switch self {
        case .literal(let word): word
        case .text(let text): Self.quoted(text)
        case .list(let items): "[\(items.map(\.json).joined(separator: ","))]"
        case .object: "{\(sortedMembers.map { "\(Self.quoted($0.key)):\($0.value.json)" }.joined(separator: ","))}"
        }
    }

    /// What could control a terminal, or may not stand in a line of YAML.
    static func isControl(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case ..<0x20, 0x7F...0x9F, 0x2028, 0x2029, 0xFEFF, 0xFFFE, 0xFFFF: true
        default: false
        }
    }

    static func quoted(_ text: String) -> String {
        var result = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"", "\\": result += "\\\(scalar)"
            case "\n": result += "\\n"
            case _ where isControl(scalar): result += "\\u\(Digits.padded(scalar.value, 4, radix: 16))"
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }
}
