/// How a log file is rotated: etcd's `--log-rotation-config-json`.
package struct LogRotation: Equatable, Sendable {
    /// Why a text is not such a configuration.
    struct Invalid: Error {
        var reason: String
    }

    static let standardText =
        #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#

    /// The size in megabytes at which a new file begins; 0 is 100.
    package var maximumMegabytes = 100
    /// How many days an old file is kept; 0 is never.
    package var maximumAgeDays = 0
    /// How many old files are kept; 0 keeps all.
    package var maximumBackups = 0
    /// Whether the names of old files carry the local time.
    package var usesLocalTime = false
    /// Whether old files are compressed.
    package var compresses = false

    /// More megabytes, days or files than anyone needs, and few enough that calculations with them do not overflow.
    private static let greatest = 1_000_000_000

    /// Reads a JSON object with etcd's keys; those that are absent have their defaults.
    init(parsing text: String) throws(Invalid) {
        let document = try FlatJSON(text)
        for (key, value) in document.members {
            switch (key.lowercased(), value) {
            case ("maxsize", .number(let number)): maximumMegabytes = number == 0 ? 100 : number
            case ("maxage", .number(let number)): maximumAgeDays = number
            case ("maxbackups", .number(let number)): maximumBackups = number
            case ("localtime", .bool(let isOn)): usesLocalTime = isOn
            case ("compress", .bool(let isOn)): compresses = isOn
            case ("maxsize", _), ("maxage", _), ("maxbackups", _): throw Invalid(reason: "\(key) is not a number")
            case ("localtime", _), ("compress", _): throw Invalid(reason: "\(key) is neither true nor false")
            default: throw Invalid(reason: "unknown key \"\(key)\"")
            }
        }
        for number in [maximumMegabytes, maximumAgeDays, maximumBackups] {
            if number < 0 { throw Invalid(reason: "a number is negative") }
            if number > Self.greatest { throw Invalid(reason: "\(number) is above \(Self.greatest)") }
        }
    }
}

/// A JSON object whose members are whole numbers, booleans and plain strings.
private struct FlatJSON {
    enum Value {
        case number(Int)
        case bool(Bool)
        case text(String)
    }

    private(set) var members: [(key: String, value: Value)] = []
    private var rest: Substring

    init(_ text: String) throws(LogRotation.Invalid) {
        rest = Substring(text)
        try expect("{")
        if !take("}") {
            repeat {
                let key = try string()
                try expect(":")
                members.append((key, try value()))
            } while take(",")
            try expect("}")
        }
        skipSpace()
        guard rest.isEmpty else { throw failure("the end") }
    }

    private mutating func skipSpace() {
        rest = rest.drop { $0 == " " || $0 == "\t" || $0 == "\n" || $0 == "\r" }
    }

    private mutating func take(_ mark: Character) -> Bool {
        skipSpace()
        guard rest.first == mark else { return false }
        rest.removeFirst()
        return true
    }

    private mutating func expect(_ mark: Character) throws(LogRotation.Invalid) {
        guard take(mark) else { throw failure("'\(mark)'") }
    }

    private func failure(_ expected: String) -> LogRotation.Invalid {
        LogRotation.Invalid(reason: "expected \(expected) at \"\(rest.prefix(20))\"")
    }

    private mutating func string() throws(LogRotation.Invalid) -> String {
        try expect("\"")
        let text = rest.prefix { $0 != "\"" && $0 != "\\" }
        rest = rest.dropFirst(text.count)
        guard rest.first == "\"" else { throw failure("'\"'") }
        rest.removeFirst()
        return String(text)
    }

    private mutating func value() throws(LogRotation.Invalid) -> Value {
        skipSpace()
        if rest.first == "\"" { return .text(try string()) }
        let word = rest.prefix { $0.isLetter || $0.isNumber || $0 == "-" || $0 == "." }
        rest = rest.dropFirst(word.count)
        if word == "true" { return .bool(true) }
        if word == "false" { return .bool(false) }
        guard let number = Int(word) else { throw LogRotation.Invalid(reason: "\"\(word)\" is not a valid value") }
        return .number(number)
    }
}
