import EtcdFlags
import EtcdGoText

/// A typed flag definition. Values are looked up by definition, so neither name nor type can be mistaken.
package struct Flag<Value: FlagValue>: Sendable {
    package let name: String
    /// The short form, as in `-w`.
    package let letter: Character?
    package let fallback: Value
    package let help: String
    /// The values that completion suggests.
    package let choices: [String]

    package init(
        _ name: String, _ letter: Character? = nil, _ fallback: Value, _ help: String, choices: [String] = []
    ) {
        self.name = name
        self.letter = letter
        self.fallback = fallback
        self.help = help
        self.choices = choices
    }

    /// The type-erased definition, as commands list it.
    package var definition: AnyFlag {
        AnyFlag(
            name: name, letter: letter, help: help, choices: choices, typeName: Value.typeName,
            isSwitch: Value.self == Bool.self, fallback: fallback.defaultText,
            refusal: { text in
                if case .failure(let refusal) = Value.read(text) { return refusal.reason }
                return nil
            })
    }
}

/// A type-erased flag.
package struct AnyFlag: Sendable {
    package let name: String
    package let letter: Character?
    package let help: String
    package let choices: [String]
    /// The type name in help: `string`, `int`; empty for a switch.
    package let typeName: String
    /// Whether the flag takes no value.
    package let isSwitch: Bool
    /// The default as help shows it; nil for zero, false and empty.
    package let fallback: String?
    /// Validates a value: returns the error, or nil if it is valid.
    package let refusal: @Sendable (String) -> String?
    /// Whether the flag must be given.
    package var isRequired = false

    /// A copy that must be given.
    package var required: AnyFlag {
        var copy = self
        copy.isRequired = true
        return copy
    }

    /// The flag's name in messages: `--limit`, or `-w, --write-out`.
    var label: String { letter.map { "-\($0), --\(name)" } ?? "--\(name)" }
}

/// Why a flag's value is invalid, in Go's wording.
package struct FlagRefusal: Error {
    package let reason: String

    init(_ reason: String) {
        self.reason = reason
    }
}

/// The type of a flag's value.
package protocol FlagValue: Sendable {
    /// The type name in help.
    static var typeName: String { get }
    /// Parses a value.
    static func read(_ text: String) -> Result<Self, FlagRefusal>
    /// The combined value of a flag that was given once for each of `texts`.
    static func join(_ texts: [String]) -> Self?
    /// The value as help shows a default; nil to omit it.
    var defaultText: String? { get }
}

extension FlagValue {
    /// If a flag is repeated, the last value wins.
    package static func join(_ texts: [String]) -> Self? { texts.last.flatMap { try? read($0).get() } }
}

extension Bool: FlagValue {
    package static var typeName: String { "" }
    package static func read(_ text: String) -> Result<Bool, FlagRefusal> {
        GoNumber.bool(text).map { .success($0) }
            ?? .failure(FlagRefusal("strconv.ParseBool: parsing \"\(text)\": invalid syntax"))
    }
    package var defaultText: String? { self ? "true" : nil }
}

extension String: FlagValue {
    package static var typeName: String { "string" }
    package static func read(_ text: String) -> Result<String, FlagRefusal> { .success(text) }
    package var defaultText: String? { isEmpty ? nil : "\"\(self)\"" }
}

extension Int: FlagValue {
    package static var typeName: String { "int" }
    package static func read(_ text: String) -> Result<Int, FlagRefusal> {
        GoNumber.integer(text).mapError { FlagRefusal("strconv.ParseInt: parsing \"\(text)\": \($0.strconvText)") }
    }
    package var defaultText: String? { self == 0 ? nil : String(self) }
}

extension UInt: FlagValue {
    package static var typeName: String { "uint" }
    package static func read(_ text: String) -> Result<UInt, FlagRefusal> {
        GoNumber.integer(text).mapError { FlagRefusal("strconv.ParseUint: parsing \"\(text)\": \($0.strconvText)") }
    }
    package var defaultText: String? { self == 0 ? nil : String(self) }
}

extension Duration: FlagValue {
    package static var typeName: String { "duration" }
    package static func read(_ text: String) -> Result<Duration, FlagRefusal> {
        GoDuration.nanoseconds(text).map { .success(.nanoseconds($0)) }
            ?? .failure(FlagRefusal("time: invalid duration \"\(text)\""))
    }
    package var defaultText: String? { self == .zero ? nil : GoDuration.text(self) }
}

/// A list, given comma-separated or by repeating the flag.
extension [String]: FlagValue {
    package static var typeName: String { "strings" }
    package static func read(_ text: String) -> Result<[String], FlagRefusal> {
        .success(text.isEmpty ? [] : text.split(separator: ",", omittingEmptySubsequences: false).map(String.init))
    }
    package static func join(_ texts: [String]) -> [String]? {
        texts.isEmpty ? nil : texts.flatMap { (try? read($0).get()) ?? [] }
    }
    package var defaultText: String? { isEmpty ? nil : "[\(joined(separator: ","))]" }
}
