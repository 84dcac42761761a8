import EtcdCommandLine
import EtcdGoText

/// Splits an input line into words, with the quoting rules of etcd's `etcdctl`. It works on bytes, because a combining
/// mark would form one character with the quote or space before it.
enum Words {
    static func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 9 || byte == 10 || byte == 12 || byte == 13 }

    private static let (single, double) = (UInt8(ascii: "'"), UInt8(ascii: "\""))

    /// Splits `line` at white space outside of quotes. Double quotes allow Go's escapes.
    /// - Throws: for an unknown escape, and for quotes that do not enclose a whole word, where etcd's `etcdctl` would
    ///   truncate the value.
    static func split(_ line: String) throws(CommandFailure) -> [String] {
        var words: [String] = []
        var rest = RawText.bytes(line)[...].drop(while: isSpace)
        while !rest.isEmpty {
            words.append(try word(&rest))
            rest = rest.drop(while: isSpace)
        }
        return words
    }

    /// Splits a line that is still being typed. The last word may be empty or lack its closing quote; `typed` is its
    /// raw form.
    static func splitUnfinished(_ line: String) -> (words: [String], typed: String)? {
        var words: [String] = []
        var rest = RawText.bytes(line)[...].drop(while: isSpace)
        while let first = rest.first {
            let typed = rest
            guard let next = try? word(&rest) else {
                var closed = (Array(typed) + [first])[...]
                guard let last = try? word(&closed), closed.isEmpty else { return nil }
                return (words + [last], RawText.decode(typed))
            }
            words.append(next)
            if rest.isEmpty { return (words, RawText.decode(typed)) }
            rest = rest.drop(while: isSpace)
        }
        return (words + [""], "")
    }

    /// `word` quoted for input. Unless `isWhole`, the closing quote is omitted.
    static func quoted(_ word: String, isWhole: Bool = true) -> String {
        let bytes = RawText.bytes(word)
        let quoted = GoQuote.quoted(bytes)
        let isPlain = quoted.utf8.count == bytes.count + 2 && bytes.first != single && !bytes.contains(where: isSpace)
        if isPlain, !bytes.isEmpty { return word }
        return isWhole ? quoted : String(quoted.unicodeScalars.dropLast())
    }

    /// A name for one line of a listing, quoted if it has unprintable characters.
    static func shown(_ name: String) -> String {
        TerminalText.isPlain(name) ? name : GoQuote.quoted(RawText.bytes(name))
    }

    private static func word(_ rest: inout ArraySlice<UInt8>) throws(CommandFailure) -> String {
        guard let quote = rest.first, quote == single || quote == double else {
            let word = rest.prefix { !isSpace($0) }
            rest = rest[word.endIndex...]
            return RawText.decode(word)
        }
        var end = rest.startIndex + 1
        while end < rest.endIndex, rest[end] != quote {
            end += quote == double && rest[end] == UInt8(ascii: "\\") ? 2 : 1
        }
        let hint =
            #"In double quotes, write \\ for a backslash and \" for a quote. Single quotes have no escapes."#
        guard end < rest.endIndex, rest[(end + 1)...].first.map(isSpace) ?? true else {
            throw CommandFailure(.invalidInput, "the quotes do not match", hint: hint)
        }
        var whole = rest[...end]
        rest = rest[(end + 1)...]
        if quote == single { return RawText.decode(whole.dropFirst().dropLast()) }
        guard let word = QuotedText.read(&whole) else {
            throw CommandFailure(.invalidInput, "invalid syntax", hint: hint)
        }
        return word
    }
}

/// Text in double quotes or back quotes as Go writes it.
enum QuotedText {
    /// Consumes a quoted string from the front of `rest`. Returns nil, consuming nothing, if there is none.
    static func read(_ rest: inout ArraySlice<UInt8>) -> String? {
        guard let quote = rest.first, quote == UInt8(ascii: "\"") || quote == UInt8(ascii: "`") else { return nil }
        var bytes: [UInt8] = []
        var left = rest.dropFirst()
        while let byte = left.popFirst() {
            if byte == quote {
                rest = left
                return RawText.decode(bytes)
            }
            guard byte == UInt8(ascii: "\\"), quote != UInt8(ascii: "`") else {
                bytes.append(byte)
                continue
            }
            guard let escaped = escape(&left) else { return nil }
            bytes += escaped
        }
        return nil
    }

    private static func escape(_ rest: inout ArraySlice<UInt8>) -> [UInt8]? {
        guard let code = rest.first.map({ Unicode.Scalar($0) }) else { return nil }
        if ("0"..."7").contains(code) {
            return number(&rest, digits: 3, radix: 8).flatMap { UInt8(exactly: $0) }.map { [$0] }
        }
        rest = rest.dropFirst()
        switch code {
        case "a": return [7]
        case "b": return [8]
        case "f": return [12]
        case "n": return [10]
        case "r": return [13]
        case "t": return [9]
        case "v": return [11]
        case "\\", "\"": return [UInt8(ascii: code)]
        case "x": return number(&rest, digits: 2, radix: 16).map { [UInt8(truncatingIfNeeded: $0)] }
        case "u", "U":
            let scalar = number(&rest, digits: code == "u" ? 4 : 8, radix: 16).flatMap { Unicode.Scalar($0) }
            return scalar.map { Array(String($0).utf8) }
        default: return nil
        }
    }

    private static func number(_ rest: inout ArraySlice<UInt8>, digits: Int, radix: Int) -> UInt32? {
        let text = rest.prefix(digits)
        rest = rest.dropFirst(digits)
        // The conversion would also accept a sign.
        guard text.count == digits, text.first != UInt8(ascii: "+"), text.first != UInt8(ascii: "-") else { return nil }
        return UInt32(String(decoding: text, as: UTF8.self), radix: radix)
    }
}
