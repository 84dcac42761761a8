import EtcdGoText

/// As much of XML as S3's responses use. Attributes are skipped, and a document type is refused, so no entity can be defined.
struct XMLElement: Equatable {
    /// S3's deepest document has four levels.
    static let depthLimit = 16

    var name: String
    var text = ""
    var children: [XMLElement] = []

    /// The text of the first child of that name.
    subscript(name: String) -> String? { child(name)?.text }

    func child(_ name: String) -> XMLElement? { children.first { $0.name == name } }

    /// The root element; nil unless the document is whole and well-formed.
    static func parse(_ bytes: [UInt8]) -> XMLElement? {
        var rest = bytes.dropFirst(bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
        var open: [(element: XMLElement, text: [UInt8])] = [(XMLElement(name: ""), [])]
        func skip(_ word: String) -> Bool {
            guard rest.starts(with: word.utf8) else { return false }
            rest = rest.dropFirst(word.utf8.count)
            return true
        }
        func take(until end: String) -> ArraySlice<UInt8>? {
            let all = rest
            while !rest.isEmpty {
                let position = rest.startIndex
                if skip(end) { return all[..<position] }
                rest = rest.dropFirst()
            }
            return nil
        }
        func close() -> Bool {
            guard open.count > 1, var (element, text) = open.popLast() else { return false }
            if !element.children.isEmpty { text = [] }
            guard let decoded = String(validating: text, as: UTF8.self) else { return false }
            element.text = decoded
            open[open.count - 1].element.children.append(element)
            return true
        }
        while let byte = rest.first {
            if byte == UInt8(ascii: "&") {
                guard let character = take(until: ";").flatMap({ entity($0.dropFirst()) }) else { return nil }
                open[open.count - 1].text += character.utf8
            } else if byte != UInt8(ascii: "<") {
                open[open.count - 1].text.append(byte)
                rest = rest.dropFirst()
            } else if skip("<?") {
                guard take(until: "?>") != nil else { return nil }
            } else if skip("<!--") {
                guard take(until: "-->") != nil else { return nil }
            } else if skip("<![CDATA[") {
                guard let text = take(until: "]]>") else { return nil }
                open[open.count - 1].text += text
            } else if skip("</") {
                guard let tag = take(until: ">"), name(in: tag) == open.last?.element.name, close() else { return nil }
            } else {
                guard let tag = take(until: ">")?.dropFirst(), let name = name(in: tag), open.count <= depthLimit else {
                    return nil
                }
                open.append((XMLElement(name: name), []))
                if tag.last == UInt8(ascii: "/") { _ = close() }
            }
        }
        guard open.count == 1, open[0].element.children.count == 1, open[0].text.allSatisfy({ $0 <= 0x20 }) else {
            return nil
        }
        return open[0].element.children.first
    }

    static func escaped(_ text: String) -> String {
        text.unicodeScalars.map { "&<>\"'".unicodeScalars.contains($0) ? "&#\($0.value);" : String($0) }.joined()
    }

    private static func name(in tag: ArraySlice<UInt8>) -> String? {
        let name = String(decoding: tag.prefix { $0 > 0x20 && $0 != UInt8(ascii: "/") }, as: UTF8.self)
        return URLParts.isName(name, besides: "-_.:") ? name : nil
    }

    private static func entity(_ bytes: ArraySlice<UInt8>) -> String? {
        let name = String(decoding: bytes, as: UTF8.self)
        guard name.hasPrefix("#") else { return ["amp": "&", "lt": "<", "gt": ">", "quot": "\"", "apos": "'"][name] }
        let value = name.hasPrefix("#x") ? UInt32(name.dropFirst(2), radix: 16) : UInt32(name.dropFirst())
        return value.flatMap { Unicode.Scalar($0) }.map { String($0) }
    }
}
