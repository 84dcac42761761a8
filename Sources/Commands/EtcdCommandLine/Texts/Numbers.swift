import EtcdGoText

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Numbers as etcd's tools show them.
package enum NumberText {
    /// `number` in hexadecimal, with leading zeros up to `length` digits.
    package static func hex(_ number: some FixedWidthInteger & UnsignedInteger, padded length: Int = 0) -> String {
        Digits.padded(number, length, radix: 16)
    }

    /// `number` with `digits` decimal places.
    package static func fixed(_ number: Double, digits: Int) -> String {
        guard number.isFinite, number.magnitude < 1e15 else { return "\(number)" }
        var scale = 1.0
        for _ in 0..<digits { scale *= 10 }
        let scaled = UInt64((number.magnitude * scale).rounded(.toNearestOrEven))
        let sign = number < 0 && scaled > 0 ? "-" : ""
        guard digits > 0 else { return "\(sign)\(scaled)" }
        return "\(sign)\(scaled / UInt64(scale)).\(Digits.padded(scaled % UInt64(scale), digits))"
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
        // One decimal place, with halves rounded up.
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
