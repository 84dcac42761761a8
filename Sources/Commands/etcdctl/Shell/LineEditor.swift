/// The line editor of `etcdctl shell`, with its history. It turns keyboard input into actions and does no I/O.
struct LineEditor {
    /// What to do after a keystroke.
    enum Action: Equatable {
        /// Draw the line again.
        case redraw
        /// The line is complete.
        case enter(String)
        /// Complete the text before the cursor.
        case complete(String)
        /// Discard the line.
        case cancel
        /// Exit the shell.
        case end
        /// Clear the screen.
        case clear
    }

    private(set) var text: [Character] = []
    private(set) var cursor = 0
    /// Earlier lines, oldest first.
    private(set) var history: [String]
    /// The index of the line shown; `history.count` is the line being typed.
    private var place: Int
    private var unfinished: [Character] = []
    /// The bytes of an incomplete keystroke.
    private var pending: [UInt8] = []

    /// The most lines kept.
    static let maximumHistory = 1_000

    init(history: [String] = []) {
        self.history = history.suffix(Self.maximumHistory)
        place = self.history.count
    }

    /// Handles a byte from the keyboard.
    mutating func take(_ byte: UInt8) -> Action? {
        pending.append(byte)
        if pending[0] == 0x1B { return takeEscape() }
        if pending[0] >= 0xC0 {
            let length = pending[0] >= 0xF0 ? 4 : pending[0] >= 0xE0 ? 3 : 2
            guard pending.count == length else { return nil }
        }
        defer { pending = [] }
        if let action = takeControl(pending[0]) { return action }
        guard pending[0] >= 0x20 else { return nil }
        insert(String(decoding: pending, as: UTF8.self))
        return .redraw
    }

    /// Inserts text at the cursor.
    mutating func insert(_ new: String) {
        text.insert(contentsOf: new, at: cursor)
        cursor += new.count
    }

    /// Replaces `old`, which precedes the cursor, with `new`.
    mutating func replace(_ old: String, with new: String) {
        let before = String(text[..<cursor]).unicodeScalars.dropLast(old.unicodeScalars.count)
        text.removeSubrange(..<cursor)
        cursor = 0
        insert(String(before) + new)
    }

    private mutating func takeControl(_ byte: UInt8) -> Action? {
        switch byte {
        case 0x0D, 0x0A: return enter()
        case 0x09: return .complete(String(text[..<cursor]))
        case 0x7F, 0x08:
            guard cursor > 0 else { return nil }
            cursor -= 1
            text.remove(at: cursor)
        case 0x01: cursor = 0
        case 0x05: cursor = text.count
        case 0x02: cursor = max(0, cursor - 1)
        case 0x06: cursor = min(text.count, cursor + 1)
        case 0x0B: text.removeSubrange(cursor...)
        case 0x15:
            text.removeSubrange(..<cursor)
            cursor = 0
        case 0x17: deleteWord()
        case 0x10: show(place - 1)
        case 0x0E: show(place + 1)
        case 0x0C: return .clear
        case 0x03:
            reset()
            return .cancel
        case 0x04:
            if text.isEmpty { return .end }
            if cursor < text.count { text.remove(at: cursor) }
        default: return nil
        }
        return .redraw
    }

    /// Keys such as the arrows send an escape, a bracket, and a letter or a number with a tilde.
    private mutating func takeEscape() -> Action? {
        guard pending.count >= 3 else {
            if pending.count == 2, pending[1] != UInt8(ascii: "["), pending[1] != UInt8(ascii: "O") { pending = [] }
            return nil
        }
        let last = pending[pending.count - 1]
        guard !(0x30...0x3B).contains(last) else { return nil }
        defer { pending = [] }
        switch last {
        case UInt8(ascii: "A"): show(place - 1)
        case UInt8(ascii: "B"): show(place + 1)
        case UInt8(ascii: "C"): cursor = min(text.count, cursor + 1)
        case UInt8(ascii: "D"): cursor = max(0, cursor - 1)
        case UInt8(ascii: "H"): cursor = 0
        case UInt8(ascii: "F"): cursor = text.count
        case UInt8(ascii: "~"):
            switch pending[2] {
            case UInt8(ascii: "1"), UInt8(ascii: "7"): cursor = 0
            case UInt8(ascii: "4"), UInt8(ascii: "8"): cursor = text.count
            case UInt8(ascii: "3"): if cursor < text.count { text.remove(at: cursor) }
            default: return nil
            }
        default: return nil
        }
        return .redraw
    }

    private mutating func deleteWord() {
        while cursor > 0, text[cursor - 1].isWhitespace { text.remove(at: cursor - 1); cursor -= 1 }
        while cursor > 0, !text[cursor - 1].isWhitespace { text.remove(at: cursor - 1); cursor -= 1 }
    }

    private mutating func show(_ new: Int) {
        guard (0...history.count).contains(new), new != place else { return }
        if place == history.count { unfinished = text }
        place = new
        text = new == history.count ? unfinished : Array(history[new])
        cursor = text.count
    }

    private mutating func enter() -> Action {
        let line = String(text)
        if !line.allSatisfy(\.isWhitespace), line != history.last, Self.isKept(line) {
            history.append(line)
            if history.count > Self.maximumHistory { history.removeFirst() }
        }
        reset()
        return .enter(line)
    }

    private mutating func reset() {
        text = []
        cursor = 0
        unfinished = []
        place = history.count
    }

    /// Whether a line may be remembered: not if it begins with a space, or may hold a password.
    static func isKept(_ line: String) -> Bool {
        guard line.first != " " else { return false }
        let secrets = ["user add", "passwd", "password", "--user", "jwt"]
        return !secrets.contains { line.contains($0) }
    }
}
