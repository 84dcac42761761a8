#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Spans of time as Go writes them: `3.157068ms`, `1m0s`.
package enum GoDurationText {
    package static func of(_ duration: Duration) -> String {
        let (seconds, attoseconds) = duration.components
        let nanoseconds = seconds * 1_000_000_000 + attoseconds / 1_000_000_000
        let size = nanoseconds.magnitude
        let sign = nanoseconds < 0 ? "-" : ""
        if size == 0 { return "0s" }
        if size < 1_000 { return "\(sign)\(size)ns" }
        if size < 1_000_000 { return "\(sign)\(decimal(size, 1_000))µs" }
        if size < 1_000_000_000 { return "\(sign)\(decimal(size, 1_000_000))ms" }
        let minutes = size / 60_000_000_000
        let rest = "\(decimal(size % 60_000_000_000, 1_000_000_000))s"
        if minutes == 0 { return sign + rest }
        return minutes < 60 ? "\(sign)\(minutes)m\(rest)" : "\(sign)\(minutes / 60)h\(minutes % 60)m\(rest)"
    }

    /// `number` divided by a power of ten, without zeros at the end.
    private static func decimal(_ number: UInt64, _ unit: UInt64) -> String {
        let rest = number % unit
        guard rest > 0 else { return String(number / unit) }
        var digits = String(String(unit + rest).dropFirst())
        while digits.last == "0" { digits.removeLast() }
        return "\(number / unit).\(digits)"
    }
}

/// Numbers as etcd's tools show them.
package enum NumberText {
    /// `number` in hexadecimal, with zeros in front until it has `length` digits.
    package static func hex(_ number: some FixedWidthInteger & UnsignedInteger, padded length: Int = 0) -> String {
        let digits = String(number, radix: 16)
        return String(repeating: "0", count: max(0, length - digits.count)) + digits
    }

    /// `number` with so many digits behind the point.
    package static func fixed(_ number: Double, digits: Int) -> String {
        guard number.isFinite, number.magnitude < 1e15 else { return "\(number)" }
        var scale = 1.0
        for _ in 0..<digits { scale *= 10 }
        let scaled = UInt64((number.magnitude * scale).rounded(.toNearestOrEven))
        let sign = number < 0 && scaled > 0 ? "-" : ""
        guard digits > 0 else { return "\(sign)\(scaled)" }
        let rest = String(scaled % UInt64(scale))
        return "\(sign)\(scaled / UInt64(scale)).\(String(repeating: "0", count: digits - rest.count))\(rest)"
    }

    /// A number of bytes in the largest unit that leaves at least one: `20 kB`, `1.5 MB`.
    package static func size(_ bytes: Int) -> String {
        guard bytes >= 10 else { return "\(bytes) B" }
        var number = Double(bytes)
        var unit = 0
        let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"]
        while number >= 1000, unit < units.count - 1 {
            number /= 1000
            unit += 1
        }
        // One digit behind the point, rounded away from it.
        let rounded = (number * 10 + 0.5).rounded(.down) / 10
        return "\(fixed(rounded, digits: rounded < 10 ? 1 : 0)) \(units[unit])"
    }
}

/// The time of day.
package enum CurrentTime {
    /// Seconds since 1970.
    package static var unixSeconds: Double {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return Double(now.tv_sec) + Double(now.tv_nsec) / 1e9
    }
}
