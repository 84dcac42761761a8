/// Filters a client's bytes before nghttp2 reads them. nghttp2 would end the connection, with all calls on it, over one
/// string of more than 64 KiB in a request's head. The filter passes on a short string instead, and the session refuses
/// only that call.
///
/// Heads of one frame, which is all that clients usually send, pass unread. In heads of several frames, only the
/// lengths of strings are read. Each field leaves HPACK's dynamic table as the client has it (RFC 7541).
final class LargeHeads {
    /// The longest string that nghttp2 takes, as encoded.
    static let maximumString = 64 << 10
    /// The largest head, as encoded, for which only the call is refused; a larger one ends the connection. Go's servers
    /// have the same limit.
    static let largestHead = 1 << 20

    private static let frameHeadLength = 9
    private static let largestFrame = 16_384
    private static let prefaceLength = 24
    private enum FrameType {
        static let headers: UInt8 = 1
        static let continuation: UInt8 = 9
    }
    private enum Flag {
        static let endStream: UInt8 = 0x1
        static let endHeaders: UInt8 = 0x4
        static let padded: UInt8 = 0x8
        static let priority: UInt8 = 0x20
    }

    /// What comes next in a frame of a large head.
    private struct Part {
        /// The payload's first bytes, which come before the fields: the padding's length and the priority.
        var lead = 0
        var isPadded = false
        var fields = 0
        var padding = 0
        var isLast = false

        var isOver: Bool { lead == 0 && fields == 0 && padding == 0 }
    }

    /// How many bytes of the preface or of a frame are still to come, to be passed on unchanged.
    private var passing = prefaceLength
    /// The beginning of a frame's own head, if the rest of it comes with the next read.
    private var frameHead: [UInt8] = []
    /// The number of the stream whose head is being filtered, as in the frame; nil if there is none.
    private var stream: ArraySlice<UInt8>?
    private var part = Part()
    private var strings = FieldStrings()
    private var headLength = 0
    private var endsStream = false
    private var hasBegun = false

    /// Whether the call is refused because of the head that is being filtered.
    var isRefused: Bool { stream != nil && strings.isRefused }
    /// Whether a head was too large, or malformed, so that the connection must end.
    private(set) var isBeyondLimit = false

    /// Called when the session refuses the call because of its head. From now on, the strings of fields that do not
    /// enter the dynamic table are cut to one letter.
    func noteRefusal() { strings.isRefused = true }

    /// Gives `next` what nghttp2 is to read instead of `bytes`, in one or more chunks.
    func pass(_ bytes: UnsafeRawBufferPointer, to next: (UnsafeRawBufferPointer) -> Void) {
        var rest = bytes
        /// How many bytes at the front of `rest` are passed on unchanged.
        var plain = 0
        func flush() {
            if plain > 0 { next(UnsafeRawBufferPointer(rebasing: rest[..<plain])) }
            rest = UnsafeRawBufferPointer(rebasing: rest[plain...])
            plain = 0
        }
        while plain < rest.count, !isBeyondLimit {
            if passing > 0 {
                let count = min(passing, rest.count - plain)
                passing -= count
                plain += count
                continue
            }
            if stream != nil, !part.isOver {
                flush()
                take(&rest, next)
                continue
            }
            let missing = Self.frameHeadLength - frameHead.count
            guard rest.count - plain >= missing else {
                flush()
                frameHead += rest
                return
            }
            if frameHead.isEmpty, stream == nil, !beginsLargeHead(rest, at: plain) {
                passing = payloadLength(rest, at: plain)
                plain += Self.frameHeadLength
                continue
            }
            flush()
            frameHead += rest.prefix(missing)
            rest = UnsafeRawBufferPointer(rebasing: rest[missing...])
            beginFrame(next)
        }
        flush()
    }

    private func payloadLength(_ bytes: UnsafeRawBufferPointer, at offset: Int) -> Int {
        Int(bytes[offset]) << 16 | Int(bytes[offset + 1]) << 8 | Int(bytes[offset + 2])
    }

    private func beginsLargeHead(_ bytes: UnsafeRawBufferPointer, at offset: Int) -> Bool {
        bytes[offset + 3] == FrameType.headers && bytes[offset + 4] & Flag.endHeaders == 0
    }

    /// Begins a frame that belongs to a large head, or whose own head came in two reads.
    private func beginFrame(_ next: (UnsafeRawBufferPointer) -> Void) {
        let head = frameHead
        frameHead = []
        let length = head.withUnsafeBytes { payloadLength($0, at: 0) }
        let flags = head[4]
        let isFirst = stream == nil && head.withUnsafeBytes { beginsLargeHead($0, at: 0) }
        let continues = stream.map { head[3] == FrameType.continuation && head[5...] == $0 } ?? false
        guard isFirst || continues, length <= Self.largestFrame else {
            // Not part of a large head, or against the protocol. nghttp2 judges it, after the part of the head that
            // came before it.
            if stream != nil { send(strings.output.count, isLast: false, next) }
            stream = nil
            passing = length
            return head.withUnsafeBytes(next)
        }
        if isFirst {
            stream = head[5...]
            strings = FieldStrings()
            headLength = 0
            endsStream = flags & Flag.endStream != 0
            hasBegun = false
        }
        headLength += Self.frameHeadLength + length
        isBeyondLimit = headLength > Self.largestHead
        part = Part()
        part.isLast = flags & Flag.endHeaders != 0
        part.isPadded = isFirst && flags & Flag.padded != 0
        part.lead = (part.isPadded ? 1 : 0) + (isFirst && flags & Flag.priority != 0 ? 5 : 0)
        part.fields = length - part.lead
        // Too short for what its flags announce.
        if part.fields < 0 { isBeyondLimit = true }
        if part.isOver { endFrame(next) }
    }

    private func take(_ rest: inout UnsafeRawBufferPointer, _ next: (UnsafeRawBufferPointer) -> Void) {
        if part.lead > 0 {
            if part.isPadded {
                part.isPadded = false
                part.padding = min(Int(rest[0]), part.fields)
                part.fields -= part.padding
            }
            part.lead -= 1
            rest = UnsafeRawBufferPointer(rebasing: rest[1...])
        } else if part.fields > 0 {
            let count = min(part.fields, rest.count)
            strings.take(UnsafeRawBufferPointer(rebasing: rest[..<count]))
            part.fields -= count
            rest = UnsafeRawBufferPointer(rebasing: rest[count...])
        } else {
            let count = min(part.padding, rest.count)
            part.padding -= count
            rest = UnsafeRawBufferPointer(rebasing: rest[count...])
        }
        if part.isOver { endFrame(next) }
    }

    private func endFrame(_ next: (UnsafeRawBufferPointer) -> Void) {
        while strings.output.count > Self.largestFrame { send(Self.largestFrame, isLast: false, next) }
        guard part.isLast else { return }
        send(strings.output.count, isLast: true, next)
        stream = nil
    }

    /// Sends the next `count` bytes of fields in a frame of their own.
    private func send(_ count: Int, isLast: Bool, _ next: (UnsafeRawBufferPointer) -> Void) {
        guard let stream else { return }
        let type = hasBegun ? FrameType.continuation : FrameType.headers
        let flags = (hasBegun || !endsStream ? 0 : Flag.endStream) | (isLast ? Flag.endHeaders : 0)
        hasBegun = true
        var frame = [UInt8(count >> 16), UInt8(count >> 8 & 0xFF), UInt8(count & 0xFF), type, flags]
        frame += stream
        frame += strings.output.prefix(count)
        strings.output.removeFirst(count)
        frame.withUnsafeBytes(next)
    }
}

/// The fields of a head as nghttp2 gets them: unchanged, except for strings that are too long.
private struct FieldStrings {
    /// Larger than the dynamic table, so that it empties the table, as the original string would.
    private static let replacement: [UInt8] = {
        let length = 4096
        // 127 and what is above that, in groups of seven bits.
        let above = length - 127
        return [127, UInt8(above & 127 | 128), UInt8(above >> 7)] + [UInt8](repeating: UInt8(ascii: "x"), count: length)
    }()
    /// A string of one letter.
    private static let trace: [UInt8] = [1, UInt8(ascii: "x")]

    private enum Expected {
        case field, nameLength, valueLength
    }

    /// What is still to be sent.
    var output: [UInt8] = []
    var isRefused = false
    private var expected = Expected.field
    /// Whether the field enters the dynamic table.
    private var isIndexed = false
    /// Whether strings follow the field's number.
    private var hasStrings = false
    /// The number that is being read: its value so far, and the position of its next bits; nil between numbers.
    private var number: (value: Int, shift: Int)?
    /// The bytes read so far of a string's length.
    private var length: [UInt8] = []
    private var stringRest = 0
    private var isLeftOut = false
    /// The client's integers are malformed; nghttp2 will report it.
    private var isLost = false

    mutating func take(_ bytes: UnsafeRawBufferPointer) {
        var offset = 0
        while offset < bytes.count {
            if isLost {
                output += bytes[offset...]
                return
            }
            if stringRest > 0 {
                let count = min(stringRest, bytes.count - offset)
                if !isLeftOut { output += bytes[offset..<offset + count] }
                stringRest -= count
                offset += count
                if stringRest == 0 { endString() }
                continue
            }
            step(bytes[offset])
            offset += 1
        }
    }

    private mutating func step(_ byte: UInt8) {
        if expected == .field { output.append(byte) } else { length.append(byte) }
        if let (value, shift) = number {
            guard shift <= 21 else { return lose() }
            let sum = value + Int(byte & 127) << shift
            number = (sum, shift + 7)
            if byte < 128 { ended(sum) }
            return
        }
        let bits: Int
        if expected != .field || byte >= 0x80 {
            bits = 7
        } else if byte >= 0x40 {
            bits = 6
        } else if byte >= 0x20 {
            bits = 5
        } else {
            bits = 4
        }
        if expected == .field {
            isIndexed = bits == 6
            // A reference to the table, and a change of the table's size, consist of their number alone.
            hasStrings = bits == 6 || bits == 4
        }
        let limit = 1 << bits - 1
        let value = Int(byte) & limit
        if value == limit { number = (value, 0) } else { ended(value) }
    }

    private mutating func ended(_ value: Int) {
        number = nil
        guard expected == .field else { return beginString(value) }
        if hasStrings { expected = value == 0 ? .nameLength : .valueLength }
    }

    private mutating func beginString(_ count: Int) {
        let isTooLong = count > LargeHeads.maximumString
        isRefused = isRefused || isTooLong
        isLeftOut = isTooLong || isRefused && !isIndexed
        output += isLeftOut ? (isIndexed ? Self.replacement : Self.trace) : length
        length = []
        stringRest = count
        if count == 0 { endString() }
    }

    private mutating func endString() {
        isLeftOut = false
        expected = expected == .nameLength ? .valueLength : .field
    }

    private mutating func lose() {
        isLost = true
        output += length
        length = []
    }
}
