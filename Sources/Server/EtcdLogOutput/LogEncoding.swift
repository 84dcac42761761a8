import EtcdConfiguration
import EtcdGoText
import Glibc
import Logging

/// The two log formats of etcd's zap.
struct LogEncoding: Sendable {
    private static let quoted = JSONEscaping(short: ["\"", "\\", "\n", "\r", "\t"], numeric: ["\u{7f}"])
    /// A console line's message has no quotes, and only what would end the line is escaped.
    private static let unquoted = JSONEscaping(short: ["\n", "\r", "\t"], numeric: ["\u{7f}"])

    let format: LoggingSettings.Format

    /// One line with its newline, the fields in the order of their names.
    func line(
        level: Logger.Level, time: LogTime, caller: String, message: String, fields: Logger.Metadata
    ) -> String {
        let sorted = fields.sorted { $0.key < $1.key }
        var line = ""
        line.reserveCapacity(128 + message.utf8.count + 48 * sorted.count)
        switch format {
        case .json:
            line += "{\"level\":\"\(Self.name(of: level))\",\"ts\":\"\(time.text)\",\"caller\":"
            Self.appendQuoted(caller, to: &line)
            line += ",\"msg\":"
            Self.appendQuoted(message, to: &line)
            for (key, value) in sorted {
                line += ","
                Self.appendField(key, value, separator: ":", comma: ",", to: &line)
            }
            line += "}\n"
        case .console:
            line += "\(time.text)\t\(Self.name(of: level))\t\(caller)\t"
            line += Self.unquoted.escaped(message)
            if !sorted.isEmpty {
                line += "\t{"
                for (index, (key, value)) in sorted.enumerated() {
                    if index > 0 { line += ", " }
                    Self.appendField(key, value, separator: ": ", comma: ", ", to: &line)
                }
                line += "}"
            }
            line += "\n"
        }
        return line
    }

    static func name(of level: Logger.Level) -> String {
        switch level {
        case .trace, .debug: "debug"
        case .info, .notice: "info"
        case .warning: "warn"
        case .error: "error"
        case .critical: "fatal"
        }
    }

    private static func appendField(
        _ key: String, _ value: Logger.Metadata.Value, separator: String, comma: String, to line: inout String
    ) {
        appendQuoted(key, to: &line)
        line += separator
        append(value, separator: separator, comma: comma, to: &line)
    }

    private static func append(
        _ value: Logger.Metadata.Value, separator: String, comma: String, to line: inout String
    ) {
        switch value {
        case .string(let text): appendQuoted(text, to: &line)
        case .stringConvertible(let value):
            // Numbers and booleans have no quotes, as in etcd's lines.
            if value is any BinaryInteger || value is Bool || value is Double {
                line += value.description
            } else {
                appendQuoted(value.description, to: &line)
            }
        case .array(let values):
            line += "["
            for (index, value) in values.enumerated() {
                if index > 0 { line += "," }
                append(value, separator: separator, comma: comma, to: &line)
            }
            line += "]"
        case .dictionary(let values):
            line += "{"
            for (index, (key, value)) in values.sorted(by: { $0.key < $1.key }).enumerated() {
                if index > 0 { line += comma }
                appendField(key, value, separator: separator, comma: comma, to: &line)
            }
            line += "}"
        }
    }

    private static func appendQuoted(_ text: String, to line: inout String) {
        line += "\""
        line += quoted.escaped(text)
        line += "\""
    }
}

/// A time, as it is written in log lines and in the names of rotated files.
struct LogTime {
    private let parts: tm
    private let nanoseconds: Int

    /// The current time, in the local time zone.
    static func now() -> LogTime {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return LogTime(now, isLocal: true)
    }

    init(_ moment: timespec, isLocal: Bool) {
        var seconds = moment.tv_sec
        var parts = tm()
        if isLocal { localtime_r(&seconds, &parts) } else { gmtime_r(&seconds, &parts) }
        self.parts = parts
        nanoseconds = moment.tv_nsec
    }

    /// As etcd has it: `2026-11-21T09:32:49.014306Z`, or with the zone as `+0100`.
    var text: String {
        "\(date)T\(time(separator: ":")).\(Digits.padded(nanoseconds / 1000, 6))\(zone)"
    }

    /// As in the name of a rotated file: `2026-11-21T09-32-49.014`.
    var fileText: String {
        "\(date)T\(time(separator: "-")).\(Digits.padded(nanoseconds / 1_000_000, 3))"
    }

    private var date: String {
        "\(parts.tm_year + 1900)-\(Digits.padded(Int(parts.tm_mon) + 1, 2))-\(Digits.padded(Int(parts.tm_mday), 2))"
    }

    private func time(separator: String) -> String {
        [parts.tm_hour, parts.tm_min, parts.tm_sec].map { Digits.padded(Int($0), 2) }.joined(separator: separator)
    }

    private var zone: String {
        let minutes = parts.tm_gmtoff / 60
        if minutes == 0 { return "Z" }
        return "\(minutes < 0 ? "-" : "+")\(Digits.padded(abs(minutes) / 60, 2))\(Digits.padded(abs(minutes) % 60, 2))"
    }
}
