import EtcdGoText

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The blocks of a file in PEM (RFC 7468), read as leniently as Go does: lines of any length, and anything between blocks.
package struct PEMBlocks: Sendable {
    /// One block.
    package struct Block: Equatable, Sendable {
        /// The label after `BEGIN`, such as `CERTIFICATE`.
        package var kind: String
        package var bytes: [UInt8]

        /// A block of these bytes.
        package init(kind: String, bytes: [UInt8]) {
            self.kind = kind
            self.bytes = bytes
        }

        /// The block in a form that every library reads.
        package var text: String {
            let content = Data(bytes).base64EncodedString(options: [.lineLength64Characters, .endLineWithLineFeed])
            return "-----BEGIN \(kind)-----\n\(content)\n-----END \(kind)-----\n"
        }
    }

    /// All complete blocks. Those that are not Base64 are left out.
    package private(set) var blocks: [Block] = []

    /// Reads the blocks in `bytes`, the contents of a file.
    package init(_ bytes: some Collection<UInt8>) {
        var kind: String?
        var content = ""
        for line in (FileText.decode(bytes) ?? String(decoding: bytes, as: UTF8.self)).split(
            whereSeparator: \.isNewline)
        {
            let line = String(line.trimmed)
            if let begun = Self.label(line, "BEGIN") {
                (kind, content) = (begun, "")
            } else if let ended = Self.label(line, "END") {
                if ended == kind, let data = Data(base64Encoded: content) {
                    blocks.append(Block(kind: ended, bytes: Array(data)))
                }
                kind = nil
            } else if kind != nil, !line.contains(":") {
                content += line
            }
        }
    }

    private static func label(_ line: String, _ word: String) -> String? {
        let head = "-----\(word) "
        let tail = "-----"
        guard line.hasPrefix(head), line.hasSuffix(tail), line.count > head.count + tail.count else { return nil }
        return String(line.dropFirst(head.count).dropLast(tail.count))
    }
}
