import Synchronization

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// The process's standard input.
package enum StandardInput {
    /// The most bytes buffered at once, so that endless input is rejected. It fits a value of 10 MiB, etcd's
    /// recommended maximum, with every byte escaped.
    package static let limit = 128 << 20

    private static let pending = Mutex<(bytes: [UInt8], start: Int)>(([], 0))
    private static let hasGivenText = Atomic(false)

    /// The next line without its LF or CRLF; nil at the end of input. An unterminated last line counts.
    package static func line() throws(CommandFailure) -> String? {
        var (line, isEnded) = try rawLine()
        if line.isEmpty, !isEnded { return nil }
        if line.last == UInt8(ascii: "\r") { line.removeLast() }
        return RawText.decode(line)
    }

    /// The next line, without a leading byte order mark, and whether a line feed ended it.
    package static func textLine() throws(CommandFailure) -> (line: [UInt8], isEnded: Bool) {
        let (line, isEnded) = try rawLine()
        guard !hasGivenText.exchange(true, ordering: .relaxed) else { return (line, isEnded) }
        guard !line.starts(with: [0xFF, 0xFE]), !line.starts(with: [0xFE, 0xFF]) else {
            throw CommandFailure(.invalidInput, "standard input is UTF-16; save it as UTF-8")
        }
        return (line.starts(with: [0xEF, 0xBB, 0xBF]) ? Array(line[3...]) : line, isEnded)
    }

    private static func rawLine() throws(CommandFailure) -> (line: [UInt8], isEnded: Bool) {
        try pending.withLock { (pending) throws(CommandFailure) -> (line: [UInt8], isEnded: Bool) in
            var searched = pending.start
            while true {
                if let end = lineFeed(in: pending.bytes, from: searched) {
                    defer { pending.start = end + 1 }
                    return (Array(pending.bytes[pending.start..<end]), true)
                }
                pending.bytes.removeFirst(pending.start)
                pending.start = 0
                searched = pending.bytes.count
                guard try readMore(&pending.bytes) else {
                    defer { pending.bytes = [] }
                    return (pending.bytes, false)
                }
            }
        }
    }

    private static func lineFeed(in bytes: [UInt8], from start: Int) -> Int? {
        bytes.withUnsafeBytes { bytes in
            guard let base = bytes.baseAddress, let found = memchr(base + start, 0x0A, bytes.count - start) else {
                return nil
            }
            return UnsafeRawPointer(found) - base
        }
    }

    /// The remaining input.
    package static func rest() throws(CommandFailure) -> [UInt8] {
        try pending.withLock { (pending) throws(CommandFailure) -> [UInt8] in
            defer { pending = ([], 0) }
            while try readMore(&pending.bytes) {}
            return Array(pending.bytes[pending.start...])
        }
    }

    /// The error for input longer than ``limit``.
    package static var tooLong: CommandFailure {
        CommandFailure(.invalidInput, "standard input exceeds the limit of \(limit >> 20) MiB for one request")
    }

    private static func readMore(_ bytes: inout [UInt8]) throws(CommandFailure) -> Bool {
        guard bytes.count <= limit else { throw tooLong }
        var failure: Int32 = 0
        let chunk = [UInt8](unsafeUninitializedCapacity: 64 << 10) { buffer, count in
            var result = 0
            repeat { result = read(STDIN_FILENO, buffer.baseAddress, buffer.count) } while result < 0 && mayReadAgain()
            if result < 0 { failure = errno }
            count = max(0, result)
        }
        // Treating an error as the end of input would store a truncated value.
        guard failure == 0 else {
            throw CommandFailure(.badArguments, "read /dev/stdin: \(String(cString: strerror(failure)).lowercased())")
        }
        bytes += chunk
        return !chunk.isEmpty
    }

    /// Waits for input that the parent process has made non-blocking.
    private static func mayReadAgain() -> Bool {
        guard errno == EAGAIN else { return errno == EINTR }
        var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        return poll(&input, 1, -1) >= 0 || errno == EINTR
    }
}
