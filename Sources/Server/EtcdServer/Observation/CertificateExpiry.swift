import EtcdTLS

/// Decides when the end of a certificate is worth a line: once at each stage, and once when it has been replaced.
struct CertificateExpiry {
    enum Stage: Comparable {
        case valid, near, imminent, expired
    }

    /// The time left at which the end is near and imminent, in seconds: thirty days and one.
    private static let near: Int64 = 30 * 86_400
    private static let imminent: Int64 = 86_400
    /// For short-lived certificates, these parts of the lifetime instead. Tools renew them when a third is left.
    private static let nearPart: Int64 = 5
    private static let imminentPart: Int64 = 50

    /// What was last said of each file; nothing is said of one that is valid from the start.
    private var said: [String: (stage: Stage, notAfter: Int64)] = [:]

    /// The stage to report of `validity` at `now`, in seconds since 1970; nil if there is nothing new.
    mutating func news(of validity: CertificateValidity, now: Int64) -> Stage? {
        let stage = Self.stage(of: validity, now: now)
        let before = said[validity.path]
        // A clock that is set back does not bring the lines again.
        if let before, before.notAfter == validity.notAfter, stage <= before.stage { return nil }
        said[validity.path] = (stage, validity.notAfter)
        return stage == .valid && (before?.stage ?? .valid) == .valid ? nil : stage
    }

    private static func stage(of validity: CertificateValidity, now: Int64) -> Stage {
        let (left, lifetime) = (validity.notAfter - now, validity.notAfter - validity.notBefore)
        if left < 0 { return .expired }
        if left < min(imminent, lifetime / imminentPart) { return .imminent }
        return left < min(near, lifetime / nearPart) ? .near : .valid
    }
}
