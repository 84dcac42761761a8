/// The cipher suites that settings can name.
public enum CipherSuites {
    /// The TLS 1.2 suites that the library supports, by their IANA numbers.
    static let served: Set<UInt16> = [
        0x2F, 0x35, 0x9C, 0x9D, 0xC009, 0xC00A, 0xC013, 0xC014, 0xC02B, 0xC02C, 0xC02F, 0xC030, 0xCCA8, 0xCCA9,
    ]
    /// The suites of TLS 1.3, which cannot be switched off one by one.
    static let ofTLS13: Set<UInt16> = [0x1301, 0x1302, 0x1303]

    /// Whether a suite can be used at all. The others use RC4, triple DES, or CBC with SHA-256.
    public static func isServed(_ suite: UInt16) -> Bool { served.contains(suite) || ofTLS13.contains(suite) }
}
