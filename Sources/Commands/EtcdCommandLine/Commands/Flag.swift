import EtcdFlags
import EtcdGoText

/// A flag of a command, with the type of its value. Reading it takes the definition, so that neither name nor type can be
/// mistaken.
package struct Flag<Value: FlagValue>: Sendable {
    package let name: String
    /// The letter that also stands for it, as in `-w`.
    package let letter: Character?
    package let fallback: Value
    package let help: String
    /// The values to suggest for it.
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

    /// The definition without its type, as commands list it.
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

/// A flag of any type.
package struct AnyFlag: Sendable {
    package let name: String
    package let letter: Character?
    package let help: String
    package let choices: [String]
    /// What help calls the value: `string`, `int`; empty for a switch.
    package let typeName: String
    /// Whether the name alone is a value.
    package let isSwitch: Bool
    /// The default as help shows it; nil for zero, false and nothing.
    package let fallback: String?
    /// Why a text cannot be a value; nil if it can.
    package let refusal: @Sendable (String) -> String?
    /// Whether a command cannot do without it.
    package var isRequired = false

    /// The flag, which must be given.
    package var required: AnyFlag {
        var copy = self
        copy.isRequired = true
        return copy
    }

    /// How messages call the flag: `--limit`, or `-w, --write-out`.
    var label: String { letter.map { "-\($0), --\(name)" } ?? "--\(name)" }
}

/// Why a text is no value of a flag, in Go's words.
package struct FlagRefusal: Error {
    package let reason: String

    init(_ reason: String) {
        self.reason = reason
    }
}

/// The type of a flag's value.
package protocol FlagValue: Sendable {
    /// What help calls it.
    static var typeName: String { get }
    /// The value that a text stands for.
    static func read(_ text: String) -> Result<Self, FlagRefusal>
    /// The value after `text` was given in addition.
    static func join(_ texts: [String]) -> Self?
    /// How help shows the value as a default; nil for one that goes without saying.
    var defaultText: String? { get }
}

extension FlagValue {
    /// Of a flag that is given several times, the last value counts.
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

/// A list whose parts are separated by commas, or given one by one.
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
