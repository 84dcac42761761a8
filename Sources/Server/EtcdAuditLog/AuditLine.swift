import Crypto
import EtcdGoText

/// How the audit log records keys.
package enum AuditKeys: String, CaseIterable, Sendable {
    case plain
    /// Their SHA-256, which shows which keys are equal but not what they are.
    case hash
}

/// Writes events as lines of JSON.
struct AuditLine {
    /// How many subjects of one event are recorded; a transaction may have thousands.
    static let subjectLimit = 64
    /// How many bytes of a key, or of a text that a client has sent, are recorded.
    static let textLimit = 1024
    /// Some readers of JSON take U+2028 and U+2029 for line ends.
    private static let escaping = JSONEscaping(short: ["\"", "\\", "\n"], numeric: ["\u{7f}", "\u{2028}", "\u{2029}"])

    private var bytes: [UInt8] = []

    /// The line of `event`, with its newline.
    static func bytes(of event: AuditEvent, keys: AuditKeys) -> [UInt8] {
        var line = AuditLine()
        line.write(event, keys)
        return line.bytes
    }

    private mutating func write(_ event: AuditEvent, _ keys: AuditKeys) {
        append("{\"ts\":\"\(Self.timestamp(event.time))\",\"stage\":\"\(event.stage.rawValue)\"")
        field("user", event.user ?? "-")
        if let certificate = event.certificate { field("cn", certificate) }
        field("remote", event.peer)
        field("method", event.method)
        let subjects = event.subjects
        if !subjects.isEmpty {
            append(",\"about\":[")
            for (index, subject) in subjects.prefix(Self.subjectLimit).enumerated() {
                if index > 0 { append(",") }
                write(subject, keys)
            }
            append("]")
            if subjects.count > Self.subjectLimit { append(",\"more\":\(subjects.count - Self.subjectLimit)") }
        }
        if let code = event.code {
            field("code", code)
            append(",\"us\":\(event.microseconds)")
        }
        append("}\n")
    }

    private mutating func write(_ subject: AuditSubject, _ keys: AuditKeys) {
        append("{")
        for (index, field) in subject.fields.enumerated() {
            if index > 0 { append(",") }
            append("\"\(field.name)\":")
            switch field.value {
            case .text(let text): string(text)
            case .number(let number): append("\(number)")
            case .id(let id): append("\"\(String(id, radix: 16))\"")
            case .key(let key): write(key: key, keys)
            }
        }
        append("}")
    }

    /// A key that is text is written as text. Any other key, or its hash if only that is recorded, is written as an
    /// object that names the form.
    private mutating func write(key: [UInt8], _ keys: AuditKeys) {
        switch keys {
        case .hash: append("{\"sha256\":\"\(Digits.hexadecimal(SHA256.hash(data: key)))\"}")
        case .plain:
            let recorded = key.prefix(Self.textLimit)
            if recorded.count == key.count, let text = String(validating: key, as: UTF8.self) {
                string(text)
            } else {
                append("{\"hex\":\"\(Digits.hexadecimal(recorded))\",\"bytes\":\(key.count)}")
            }
        }
    }

    private mutating func field(_ name: String, _ value: String) {
        append(",\"\(name)\":")
        string(value)
    }

    private mutating func string(_ text: String) {
        let isShort = text.utf8.count <= Self.textLimit
        append("\"")
        append(Self.escaping.escaped(isShort ? text : String(text.unicodeScalars.prefix(Self.textLimit))))
        append("\"")
    }

    private mutating func append(_ text: String) { bytes += text.utf8 }

    /// `2026-11-21T09:00:00.123Z`.
    static func timestamp(_ unixMilliseconds: UInt64) -> String {
        "\(GoTime.dateAndTime(seconds: Int64(unixMilliseconds / 1000))).\(Digits.padded(unixMilliseconds % 1000, 3))Z"
    }
}
