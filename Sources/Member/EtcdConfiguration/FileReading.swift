import EtcdFlags
import EtcdGoText

/// Reads a configuration file: YAML with etcd's keys, some of which are in sections.
struct FileReading {
    /// More than any configuration needs, and little enough to be read at once.
    static let longest = 1 << 20

    private let settings: Settings
    private let file: String
    /// For each key, in lower case and with slashes after sections: its definition, and the name under which it counts
    /// as given.
    private let keys: [String: (definition: FlagDefinition, name: String)]
    private let sections: Set<String>

    /// Reads the text of `file` into `settings`.
    static func read(_ text: String, file: String, into settings: Settings) {
        guard text.utf8.count <= longest else {
            settings.note("\(file): the file is longer than \(longest) bytes")
            return
        }
        let root: YAMLNode?
        do throws(YAMLReader.Failure) {
            // A byte order mark is not part of the text.
            root = try YAMLReader.firstDocument(of: text.hasPrefix("\u{feff}") ? String(text.dropFirst()) : text)
        } catch {
            settings.note("\(file): line \(error.line): \(error.problem)\(Self.hint(text))")
            return
        }
        guard let root else { return }
        guard case .mapping(let mapping) = root.content else {
            if root.text?.isEmpty != true {
                settings.note("\(file): the file is not a mapping of keys to values\(Self.hint(text))")
            }
            return
        }
        FileReading(settings, file).read(mapping, path: [])
    }

    /// A hint about a character in `text` that looks like a space but is not one to YAML, as editors and web pages
    /// leave them; empty if there is none.
    private static func hint(_ text: String) -> String {
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (index, line) in lines.enumerated() where !line.trimmed.isEmpty {
            if line.first(where: { $0 != " " }) == "\t" {
                return "; line \(index + 1) begins with a tab, not with spaces"
            }
            if line.contains("\u{a0}") { return "; line \(index + 1) has a no-break space, not an ordinary space" }
        }
        return ""
    }

    private init(_ settings: Settings, _ file: String) {
        self.settings = settings
        self.file = file
        settings.file = file
        var keys: [String: (FlagDefinition, String)] = [:]
        var sections: Set<String> = []
        for definition in Set(settings.definitions.values.map(\.name)).compactMap({ settings.definitions[$0] }) {
            guard let path = definition.filePath else { continue }
            for path in [path] + definition.otherFilePaths {
                keys[Self.key(path)] = (definition, definition.name)
                for count in 1..<max(1, path.count) { sections.insert(Self.key(Array(path.prefix(count)))) }
            }
            for name in definition.formerNames { keys[Self.key([name])] = (definition, name) }
        }
        self.keys = keys
        self.sections = sections
    }

    /// Keys are compared without regard to case, as Go's JSON decoder does.
    private static func key(_ path: [String]) -> String {
        path.map { $0.lowercased() }.joined(separator: "/")
    }

    /// More keys than any configuration has. The limit is for mappings that merge others repeatedly.
    private static let maximumKeys = 10_000

    /// The keys of `mapping`, with those that `<<` merges from others. The mapping's own keys take precedence, and then
    /// the first of the merged ones.
    private func merged(_ mapping: [YAMLNode.Pair], _ rest: inout Int) -> [YAMLNode.Pair] {
        var own: [YAMLNode.Pair] = []
        var others: [YAMLNode.Pair] = []
        for (key, value) in withoutRepetitions(mapping) {
            rest -= 1
            guard rest > 0 else { break }
            guard key.text == "<<" else {
                own.append((key, value))
                continue
            }
            let sources = if case .sequence(let nodes) = value.content { nodes } else { [value] }
            for source in sources {
                if case .mapping(let source) = source.content { others += merged(source, &rest) }
            }
        }
        var names = Set(own.compactMap { $0.key.text })
        return own + others.filter { $0.key.text.map { names.insert($0).inserted } ?? true }
    }

    /// Tools that add lines to a file leave keys that occur more than once. As in etcd, the last one counts.
    private func withoutRepetitions(_ mapping: [YAMLNode.Pair]) -> [YAMLNode.Pair] {
        var last: [String: Int] = [:]
        for (index, pair) in mapping.enumerated() {
            if let name = pair.key.text, name != "<<" { last[name] = index }
        }
        return mapping.enumerated().filter { index, pair in
            guard let name = pair.key.text, last[name, default: index] != index else { return true }
            settings.warn(
                "\(file):\(pair.key.line): the key \"\(name)\" is repeated further down; the last value is used")
            return false
        }.map(\.element)
    }

    private func read(_ mapping: [YAMLNode.Pair], path: [String]) {
        var rest = Self.maximumKeys
        let pairs = merged(mapping, &rest)
        if rest <= 0 { settings.note("\(file): more than \(Self.maximumKeys) keys") }
        for (keyNode, value) in pairs {
            let line = keyNode.line
            guard let name = keyNode.text else {
                settings.note("\(file):\(line): a key is not a plain string")
                continue
            }
            let key = Self.key(path + [name])
            if sections.contains(key) {
                if case .mapping(let section) = value.content {
                    read(section, path: path + [name])
                } else if !Self.isNull(value) {
                    settings.note("\(file):\(line): the value of \"\(name)\" must be a section of its own")
                }
            } else if let (definition, given) = keys[key] {
                take(value, for: definition, named: given, shown: name, line: line)
            } else {
                settings.warn("\(file):\(line): unknown key \"\(name)\" is ignored\(hint(name, path))")
            }
        }
    }

    /// A hint about where a misplaced key belongs.
    private func hint(_ name: String, _ path: [String]) -> String {
        guard let definition = settings.definitions[name.lowercased()] else { return "" }
        guard let place = definition.filePath, let last = place.last else { return "; it is only a command-line flag" }
        let section = place.dropLast().joined(separator: ".")
        return section.isEmpty ? "; write it at the top level" : "; write \"\(last)\" under \"\(section)\""
    }

    private static func isNull(_ node: YAMLNode) -> Bool {
        node.plainText.map { ["", "~", "null", "Null", "NULL"].contains($0) } ?? false
    }

    private func take(_ node: YAMLNode, for definition: FlagDefinition, named name: String, shown: String, line: Int) {
        if Self.isNull(node) { return }
        if let reason = definition.fileReason {
            if node.text?.isEmpty != true, node.text != definition.fallback {
                settings.warn("\(file):\(line): \"\(shown)\" has no effect: \(reason)")
            }
            return
        }
        func set(_ text: String, list: [String]? = nil) {
            settings.set(name, .init(name: name, text: text, list: list, source: .file(line: line)))
        }
        func refuse(_ expected: String) {
            let found = definition.isSecret ? "something else" : Self.description(node)
            settings.note("\(file):\(line): the value of \"\(shown)\" must be \(expected), not \(found)")
        }
        switch definition.kind {
        case .toggle:
            guard let isOn = Self.bool(node) else { return refuse("true or false") }
            set(String(isOn))
        case .unsigned, .signed:
            guard let number = node.plainText.flatMap(Self.wholeNumber) else { return refuse("a whole number") }
            set(number)
        case .duration:
            guard let text = node.text else { return refuse("a number of nanoseconds or a duration such as 5s") }
            // Days, hours or seconds, taken for nanoseconds, would expire the whole history.
            if name.hasPrefix("backup-"), let number = Self.wholeNumber(text).flatMap({ Int64($0) }),
                (1..<60_000_000_000).contains(number)
            {
                return refuse("a duration with a unit, such as 168h")
            }
            set(Self.wholeNumber(text).map { "\($0)ns" } ?? text)
        case .list(let form):
            if form != .text, case .sequence(let elements) = node.content {
                let texts = elements.compactMap(\.text)
                guard texts.count == elements.count else { return refuse("a list of strings") }
                return set(texts.joined(separator: ","), list: texts)
            }
            guard form != .sequence, let text = node.text else {
                return refuse(form == .text ? "a text" : "a list of strings")
            }
            set(text)
        case .choice where node.text?.isEmpty == true:
            // As in etcd, an empty choice means the default.
            return
        case .text, .urls, .choice, .ignored:
            guard let text = node.text else { return refuse("a text") }
            set(text)
        }
    }

    private static func bool(_ node: YAMLNode) -> Bool? {
        switch node.plainText {
        case "true", "True", "TRUE", "yes", "Yes", "YES", "on", "On", "ON", "y", "Y": return true
        case "false", "False", "FALSE", "no", "No", "NO", "off", "Off", "OFF", "n", "N": return false
        default: return nil
        }
    }

    /// Beyond it a number with a point or an exponent may not be exact.
    private static let largestExact = 1e15

    /// A whole number in any of YAML's forms, in decimal digits or with the leading zero of an octal one; nil if `text`
    /// is not one.
    private static func wholeNumber(_ text: String) -> String? {
        let plain = text.replacing("_", with: "")
        let isNegative = plain.hasPrefix("-")
        let rest = isNegative || plain.hasPrefix("+") ? plain.dropFirst() : plain[...]
        guard let first = rest.utf8.first, first >= 0x30 && first <= 0x39 || first == 0x2e else { return nil }
        let sign = isNegative ? "-" : ""
        if rest.utf8.allSatisfy({ $0 >= 0x30 && $0 <= 0x39 }) { return sign + rest }
        for (prefix, radix) in [("0x", 16), ("0o", 8), ("0b", 2)] where rest.hasPrefix(prefix) {
            return UInt64(rest.dropFirst(2), radix: radix).map { sign + String($0) }
        }
        guard let value = Double(rest), value < largestExact, value == value.rounded() else { return nil }
        return sign + String(UInt64(value))
    }

    private static func description(_ node: YAMLNode) -> String {
        switch node.content {
        case .text(let text, _): "\"\(text)\""
        case .mapping: "a section"
        case .sequence: "a list"
        }
    }
}
