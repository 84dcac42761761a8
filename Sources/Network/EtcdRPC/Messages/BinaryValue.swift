import EtcdGoText

/// The values of `-bin` metadata: standard base64, written without padding, read with or without.
enum BinaryValue {
    private static let padding = UInt8(ascii: "=")

    static func encode(_ bytes: [UInt8]) -> [UInt8] {
        var text: [UInt8] = []
        bytes.withUnsafeBytes { Base64.append($0, to: &text) }
        while text.last == padding { text.removeLast() }
        return text
    }

    /// The bytes that `text` encodes; nil if it is not base64, has line ends, or has only a part of its padding.
    static func decode(_ text: some Collection<UInt8>) -> [UInt8]? {
        guard !text.contains(0x0A), !text.contains(0x0D), text.count % 4 == 0 || !text.contains(padding) else {
            return nil
        }
        return Base64.decode(unpadded: text)
    }
}
