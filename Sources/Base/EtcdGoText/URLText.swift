/// Percent-encoding of the parts of a URL (RFC 3986).
package enum URLText {
    private static let unreserved = Set("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.~".utf8)

    /// `bytes` with all but the unreserved characters and those in `kept` percent-encoded.
    package static func escaped(_ bytes: some Sequence<UInt8>, keeping kept: String = "") -> String {
        bytes.reduce(into: "") { text, byte in
            if unreserved.contains(byte) || kept.utf8.contains(byte) {
                text.unicodeScalars.append(Unicode.Scalar(byte))
            } else {
                text += "%" + Digits.hexadecimal([byte]).uppercased()
            }
        }
    }

    /// A path as Go writes it in a URL.
    package static func escapedPath(_ path: some Sequence<UInt8>) -> String { escaped(path, keeping: "$&+,/:;=@") }
}
