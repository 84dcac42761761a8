import EtcdTLS

/// Decides when a certificate's expiry is logged: once at each stage, and once when the certificate has been replaced.
struct CertificateExpiry {
    enum Stage: Comparable {
        case valid, near, imminent, expired
    }

    /// The remaining validity at which expiry is near and imminent, in seconds: thirty days and one day.
    private static let near: Int64 = 30 * 86_400
    private static let imminent: Int64 = 86_400
    /// For short-lived certificates, these fractions of the lifetime instead. Tools renew them when a third is left.
    private static let nearPart: Int64 = 5
    private static let imminentPart: Int64 = 50

    /// The last stage logged for each file; nothing is logged for one that is valid from the start.
    private var said: [String: (stage: Stage, notAfter: Int64)] = [:]

    /// The stage to report of `validity` at `now`, in seconds since 1970; nil if there is nothing new.
    mutating func news(of validity: CertificateValidity, now: Int64) -> Stage? {
        let stage = Self.stage(of: validity, now: now)
        let before = said[validity.path]
        // Setting the clock back does not repeat the lines.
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
