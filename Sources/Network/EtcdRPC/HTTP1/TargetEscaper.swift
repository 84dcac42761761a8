import EtcdGoText
import NIOCore

/// Percent-encodes the bytes outside ASCII in the request lines of one HTTP/1.1 connection.
///
/// Go's servers take them as they are, and clients send them: curl leaves UTF-8 in a query alone. NIO's decoder refuses them, and has
/// no option for it. A body must never be taken for a request line, so this follows only framing that is beyond doubt. After anything
/// else, it changes nothing more on the connection.
struct TargetEscaper {
    private enum State {
        case requestLine, fields, chunkSize, trailers, off
        /// Bytes that pass unseen.
        case body(left: Int)
        case chunk(left: Int)
    }

    /// Longer than the lines that say where a body ends.
    private static let keptLength = 48
    private static let digits = Array("0123456789ABCDEF".utf8)

    private var state = State.requestLine
    /// The start of the current line, in lower case.
    private var line: [UInt8] = []
    /// What follows the current head, if it has a body.
    private var afterHead: State?

    /// Takes the connection's next bytes, and returns them as the decoder is to see them.
    mutating func escape(_ buffer: ByteBuffer) -> ByteBuffer {
        buffer.withUnsafeReadableBytes { bytes in
            let positions = scan(bytes)
            guard !positions.isEmpty else { return buffer }
            var (escaped, start) = (ByteBuffer(), 0)
            for position in positions {
                let byte = Int(bytes[position])
                escaped.writeBytes(bytes[start..<position])
                escaped.writeBytes([UInt8(ascii: "%"), Self.digits[byte >> 4], Self.digits[byte & 15]])
                start = position + 1
            }
            escaped.writeBytes(bytes[start...])
            return escaped
        }
    }

    /// The positions of the bytes to escape.
    private mutating func scan(_ bytes: UnsafeRawBufferPointer) -> [Int] {
        var (positions, next) = ([Int](), 0)
        while next < bytes.count {
            switch state {
            case .off: return positions
            case .body(let left):
                let count = min(left, bytes.count - next)
                next += count
                state = count == left ? .requestLine : .body(left: left - count)
            case .chunk(let left):
                let count = min(left, bytes.count - next)
                next += count
                state = count == left ? .chunkSize : .chunk(left: left - count)
            case .requestLine, .fields, .chunkSize, .trailers:
                let byte = bytes[next]
                if byte >= 0x80, case .requestLine = state { positions.append(next) }
                next += 1
                if byte == UInt8(ascii: "\n") {
                    state = stateAfterLine()
                    line.removeAll(keepingCapacity: true)
                } else if byte != UInt8(ascii: "\r"), line.count < Self.keptLength {
                    line.append(byte >= UInt8(ascii: "A") && byte <= UInt8(ascii: "Z") ? byte | 0x20 : byte)
                }
            }
        }
        return positions
    }

    private mutating func stateAfterLine() -> State {
        switch state {
        case .requestLine: return line.isEmpty ? .requestLine : line.starts(with: "connect".utf8) ? .off : .fields
        case .fields: return line.isEmpty ? afterHead.take() ?? .requestLine : stateAfterField()
        case .chunkSize:
            guard let size = number(line[...], radix: 16) else { return .off }
            // A chunk ends with CRLF.
            return size == 0 ? .trailers : .chunk(left: size + 2)
        case .trailers: return line.isEmpty ? .requestLine : .trailers
        case .off, .body, .chunk: return .off
        }
    }

    private mutating func stateAfterField() -> State {
        // A folded line continues the last field, and after an upgrade there may be no more HTTP.
        if line[0] <= UInt8(ascii: " ") || line.starts(with: "upgrade:".utf8) { return .off }
        let isLength = line.starts(with: "content-length".utf8)
        guard isLength || line.starts(with: "transfer-encoding".utf8) else { return .fields }
        let rest = line.dropFirst(isLength ? "content-length".utf8.count : "transfer-encoding".utf8.count)
        guard afterHead == nil, line.count < Self.keptLength, rest.first == UInt8(ascii: ":") else { return .off }
        let value = rest.dropFirst().drop { $0 == UInt8(ascii: " ") }
        if isLength {
            afterHead = number(value, radix: 10).map { $0 == 0 ? .requestLine : .body(left: $0) }
        } else if value.elementsEqual("chunked".utf8) {
            afterHead = .chunkSize
        }
        return afterHead == nil ? .off : .fields
    }

    private func number(_ text: ArraySlice<UInt8>, radix: Int) -> Int? {
        guard text.first.flatMap(Digits.hexadecimalValue) != nil, line.count < Self.keptLength else { return nil }
        return Int32(String(decoding: text, as: UTF8.self), radix: radix).map(Int.init)
    }
}
