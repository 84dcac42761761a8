import EtcdGoText

/// The response to a probe (`/raft/probing`): whether the member is healthy, and the time on its clock.
package struct ProbeAnswer: Equatable, Sendable {
    package var isWell: Bool
    /// The member's clock in nanoseconds since 1970.
    package var unixNanoseconds: Int64

    /// A response sent at `unixNanoseconds`.
    package init(isWell: Bool, unixNanoseconds: Int64) {
        self.isWell = isWell
        self.unixNanoseconds = unixNanoseconds
    }

    /// The JSON object that etcd's members send, with the newline that ends it.
    package var json: String { "{\"OK\":\(isWell),\"Now\":\"\(GoTime.text(unixNanoseconds))\"}\n" }

    /// Reads the JSON object; nil if `text` does not have this form.
    package init?(json text: String) {
        guard let well = Self.value(of: "OK", in: text), let now = Self.value(of: "Now", in: text),
            now.hasPrefix("\""), now.hasSuffix("\""), now.utf8.count > 2,
            let time = Timestamp.nanoseconds(String(now.dropFirst().dropLast()))
        else { return nil }
        isWell = well == "true"
        unixNanoseconds = time
    }

    /// The text of a field's value in a flat JSON object.
    private static func value(of name: String, in text: String) -> Substring? {
        let parts = text.split(whereSeparator: { "{},\n".contains($0) })
        for part in parts {
            let trimmed = part.drop { $0 == " " }
            guard trimmed.hasPrefix("\"\(name)\":") else { continue }
            var value = trimmed.dropFirst(name.count + 3).drop { $0 == " " }
            while value.last == " " { value.removeLast() }
            return value
        }
        return nil
    }
}

/// Reads the time in a probe. Unlike `GoTime`, it ignores the separators and accepts only years near the present.
private enum Timestamp {
    private static let nanosecondsPerSecond: Int64 = 1_000_000_000

    /// The time that `text` names, in nanoseconds since 1970; nil if it is not a time between 1970 and 2200.
    static func nanoseconds(_ text: String) -> Int64? {
        let bytes = Array(text.utf8)
        func number(_ range: Range<Int>) -> Int64? {
            guard range.upperBound <= bytes.count else { return nil }
            var value: Int64 = 0
            for byte in bytes[range] {
                guard (48...57).contains(byte) else { return nil }
                value = value * 10 + Int64(byte - 48)
            }
            return value
        }
        guard let year = number(0..<4), let month = number(5..<7), let day = number(8..<10), let hour = number(11..<13),
            let minute = number(14..<16), let second = number(17..<19), (1970...2200).contains(year),
            (1...12).contains(month), (1...31).contains(day), hour < 24, minute < 60, second < 61
        else { return nil }
        var position = 19
        var fraction: Int64 = 0
        if position < bytes.count, bytes[position] == UInt8(ascii: ".") {
            position += 1
            var scale = nanosecondsPerSecond / 10
            while position < bytes.count, (48...57).contains(bytes[position]) {
                fraction += Int64(bytes[position] - 48) * scale
                scale /= 10
                position += 1
            }
        }
        var offset: Int64 = 0
        guard position < bytes.count else { return nil }
        switch bytes[position] {
        case UInt8(ascii: "Z"), UInt8(ascii: "z"): position += 1
        case UInt8(ascii: "+"), UInt8(ascii: "-"):
            guard let hours = number(position + 1..<position + 3), let minutes = number(position + 4..<position + 6)
            else {
                return nil
            }
            offset = (hours * 60 + minutes) * (bytes[position] == UInt8(ascii: "-") ? -60 : 60)
            position += 6
        default: return nil
        }
        guard position == bytes.count else { return nil }
        let seconds =
            GoTime.days(year: year, month: month, day: day) * 86_400 + hour * 3600 + minute * 60 + second - offset
        return seconds * nanosecondsPerSecond + fraction
    }
}
