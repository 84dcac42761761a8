import EtcdClient
import EtcdCommandLine
import EtcdInspection
import EtcdKubernetes
import EtcdReports

/// Values and their differences, as indented lines. What is not printable text is quoted, in a pipe too.
enum ChangeText {
    /// The unchanged lines that are shown around a change.
    private static let context = 2
    /// Finding the shortest difference takes quadratic time. More lines than this are split at one that both sides have once, or
    /// else all count as changed.
    private static let maximumComparedLines = 2_000
    /// So at most 32 parts are compared.
    private static let deepestSplit = 5
    /// Of a longer binary value, only the size is shown.
    private static let maximumBinary = 64

    /// A heading such as `change /a`, and with `values` the lines that differ.
    static func lines(_ change: KeyChange, words: Counts.Words, values: Bool, _ style: ObjectStyle = ObjectStyle())
        -> [String]
    {
        let word = change.old == nil ? words.added : change.new == nil ? words.deleted : words.changed
        var heading = "\(word) \(KeyText.shown(change.key.array))"
        if let old = change.old, let new = change.new, old.lease != new.lease {
            heading += " (lease \(old.lease?.description ?? "none") -> \(new.lease?.description ?? "none"))"
        } else if let lease = (change.new ?? change.old)?.lease {
            heading += " (lease \(lease))"
        }
        guard values, change.old?.value != change.new?.value else { return [heading] }
        let objects = [change.old, change.new].map { $0.flatMap { KubernetesObject($0.value.array) } }
        func side(_ pair: Etcd.KeyValue?, _ object: KubernetesObject?) -> [String] {
            object.map { style.document(of: $0, after: objects[0]).yamlLines } ?? pair.map {
                plainLines(of: $0.value, style)
            }
                ?? []
        }
        let (old, new) = (side(change.old, objects[0]), side(change.new, objects[1]))
        if old.elementsEqual(new, by: { $0.utf8.elementsEqual($1.utf8) }), objects != [nil, nil] {
            let isManaged = objects[0] != objects[1] && !objects.contains(nil)
            return [
                heading,
                isManaged
                    ? "  (only managedFields differ: see --show-managed-fields)" : "  (only the encoding differs)",
            ]
        }
        // Binary values of one size have the same line.
        let looksSame = old.count == 1 && new.count == 1 && old[0].utf8.elementsEqual(new[0].utf8)
        return [heading] + (looksSame ? ["  - \(old[0])", "  + \(new[0])"] : difference(old, new))
    }

    static func lines(of value: Etcd.Bytes, _ style: ObjectStyle) -> [String] {
        KubernetesObject(value.array).map { style.document(of: $0).yamlLines } ?? plainLines(of: value, style)
    }

    private static func plainLines(of value: Etcd.Bytes, _ style: ObjectStyle) -> [String] {
        if style.hides(value.array) {
            return ["(\(value.count) bytes that may be a Secret: see --show-secrets)"]
        }
        if let encryption = KubernetesObject.encryption(of: value.array) {
            return ["(\(value.count) bytes, encrypted by Kubernetes with \(KeyText.shown(encryption)))"]
        }
        guard !value.contains(0), String(validating: value.array, as: UTF8.self) != nil else {
            return [value.count > maximumBinary ? "(\(value.count) bytes, not text)" : KeyText.shown(value.array)]
        }
        let lines = value.array.split(separator: 0x0A, omittingEmptySubsequences: false)
        return lines.map { line in
            // Tabs and quotes are common in values, and harmless.
            let isText = TerminalText.isPlain(RawText.decode(line.filter { $0 != 0x09 }))
            return isText && !value.isEmpty ? RawText.decode(line) : KeyText.shown(line)
        }
    }

    /// The removed and added lines, with some of those around them.
    static func difference(_ old: [String], _ new: [String]) -> [String] {
        // By bytes: strings that differ only in their Unicode normalization are equal.
        let (removed, added) = changes(
            old.map { Array($0.utf8) }[...], new.map { Array($0.utf8) }[...], splits: deepestSplit)
        var all: [(mark: Character, line: String)] = []
        var (inOld, inNew) = (0, 0)
        while inOld < old.count || inNew < new.count {
            let mark: Character = removed.contains(inOld) ? "-" : added.contains(inNew) ? "+" : " "
            all.append((mark, mark == "+" ? new[inNew] : old[inOld]))
            if mark != "+" { inOld += 1 }
            if mark != "-" { inNew += 1 }
        }
        var shown: [String] = []
        var isSkipping = false
        for index in all.indices {
            let isNear = all[max(0, index - context)...].prefix(min(index, context) + 1 + context).contains {
                $0.mark != " "
            }
            if isNear {
                shown.append("  \(all[index].mark) \(all[index].line)")
            } else if !isSkipping {
                shown.append("  ...")
            }
            isSkipping = !isNear
        }
        return shown
    }

    /// The indexes of the lines that differ.
    private static func changes(_ old: ArraySlice<[UInt8]>, _ new: ArraySlice<[UInt8]>, splits: Int)
        -> (removed: Set<Int>, added: Set<Int>)
    {
        var (old, new) = (old, new)
        while let line = old.first, line == new.first { (old, new) = (old.dropFirst(), new.dropFirst()) }
        while let line = old.last, line == new.last { (old, new) = (old.dropLast(), new.dropLast()) }
        guard old.count + new.count > maximumComparedLines else {
            var (removed, added) = (Set<Int>(), Set<Int>())
            for change in new.difference(from: old) {
                switch change {
                case .remove(let offset, _, _): removed.insert(old.startIndex + offset)
                case .insert(let offset, _, _): added.insert(new.startIndex + offset)
                }
            }
            return (removed, added)
        }
        let inOld = Dictionary(grouping: old.indices) { old[$0] }
        let inNew = Dictionary(grouping: new.indices) { new[$0] }
        let shared = old.indices.filter { inOld[old[$0]]?.count == 1 && inNew[old[$0]]?.count == 1 }
        let middle = old.startIndex + old.count / 2
        guard splits > 0, let one = shared.min(by: { abs($0 - middle) < abs($1 - middle) }),
            let other = inNew[old[one]]?.first
        else { return (Set(old.indices), Set(new.indices)) }
        let before = changes(old[..<one], new[..<other], splits: splits - 1)
        let after = changes(old[one...], new[other...], splits: splits - 1)
        return (before.removed.union(after.removed), before.added.union(after.added))
    }

    /// The members of a key-value's JSON object, without its key.
    static func members(_ pair: Etcd.KeyValue) -> String {
        "\(KeyText.member("value", pair.value.array)),\"create_revision\":\(pair.createRevision),"
            + "\"mod_revision\":\(pair.modRevision),\"version\":\(pair.version)"
            + KeyText.leaseMember(pair.lease?.rawValue ?? 0)
    }

    /// How many keys were added, changed and deleted.
    struct Counts {
        typealias Words = (added: String, changed: String, deleted: String)

        private(set) var added = 0
        private(set) var changed = 0
        private(set) var deleted = 0

        var total: Int { added + changed + deleted }

        mutating func add(_ change: KeyChange) {
            if change.old == nil { added += 1 } else if change.new == nil { deleted += 1 } else { changed += 1 }
        }
    }
}
