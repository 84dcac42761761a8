import Synchronization

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// The process's standard output. It is buffered until ``flush()`` or until the buffer fills.
///
/// A terminal gets control characters as escapes (``TerminalText``); a pipe or a file gets every byte as it is.
package enum StandardOutput {
    private static let pending = Mutex<[UInt8]>([])
    /// Large enough to amortize a system call.
    private static let enough = 64 << 10

    private static let showsCuts = Atomic(false)

    package static let isTerminal = isatty(STDOUT_FILENO) != 0

    package static func write(_ text: String) { write(RawText.bytes(text)) }

    package static func write(_ bytes: some Collection<UInt8>) {
        if isTerminal { append(TerminalText.escaped(bytes)) } else { append(bytes) }
    }

    /// Writes binary data, with minimal escaping on a terminal.
    package static func writeBinary(_ bytes: [UInt8]) {
        append(isTerminal ? TerminalText.withoutCommands(bytes) : bytes)
    }

    /// Writes a control sequence of the tool's own, such as one that moves the cursor.
    package static func control(_ sequence: String) { append(sequence.utf8) }

    private static func append(_ bytes: some Collection<UInt8>) {
        pending.withLock { pending in
            pending += bytes
            if pending.count >= enough { send(&pending) }
        }
    }

    package static func flush() { pending.withLock { send(&$0) } }

    /// From now on, a write that fails or is killed halfway does not leave the output at the end of a line, where it would
    /// look whole. A pipe takes each piece entirely or not at all, and a file that can grow no further loses a byte or two.
    package static func showCuts() {
        showsCuts.store(true, ordering: .relaxed)
        signal(SIGXFSZ, SIG_IGN)
    }

    /// The last offset up to `offset` that is not beside a line feed. The start is one: an export's buffers begin in mid-line.
    private static func midLine(_ offset: Int, in bytes: UnsafeRawBufferPointer) -> Int {
        guard offset < bytes.count else { return bytes.count }
        let offsets = stride(from: offset, through: max(offset - 2, 0), by: -1)
        return offsets.first { (at: Int) in at == 0 || (bytes[at - 1] != 0x0A && bytes[at] != 0x0A) } ?? offset
    }

    /// Takes back the last bytes written, if they are the end of a file.
    private static func retract(_ count: Int) {
        var file = stat()
        guard count > 0, fstat(STDOUT_FILENO, &file) == 0, lseek(STDOUT_FILENO, 0, SEEK_CUR) == file.st_size else {
            return
        }
        _ = ftruncate(STDOUT_FILENO, file.st_size - off_t(count))
    }

    private static func send(_ pending: inout [UInt8]) {
        let showsCuts = showsCuts.load(ordering: .relaxed)
        pending.withUnsafeBytes { bytes in
            var written = 0
            while written < bytes.count {
                let stop = showsCuts ? midLine(written + Int(PIPE_BUF), in: bytes) : bytes.count
                let rest = UnsafeRawBufferPointer(rebasing: bytes[written..<stop])
                let result = systemWrite(STDOUT_FILENO, rest.baseAddress, rest.count)
                if result < 0, errno == EINTR { continue }
                if result < 0, errno == EAGAIN {
                    // The parent process has made the output non-blocking, and its reader is behind.
                    var output = pollfd(fd: STDOUT_FILENO, events: Int16(POLLOUT), revents: 0)
                    _ = poll(&output, 1, -1)
                    continue
                }
                guard result > 0 else {
                    let reason = errno
                    if showsCuts { retract(written - midLine(written, in: bytes)) }
                    return end(reason)
                }
                written += result
            }
        }
        pending.removeAll(keepingCapacity: true)
    }

    /// Output can no longer be written: exit, as other tools do.
    private static func end(_ reason: Int32) {
        if reason == EPIPE {
            signal(SIGPIPE, SIG_DFL)
            raise(SIGPIPE)
        }
        let text = "Error: write /dev/stdout: \(String(cString: strerror(reason)).lowercased())\n"
        _ = Array(text.utf8).withUnsafeBytes { systemWrite(STDERR_FILENO, $0.baseAddress, $0.count) }
        exit(1)
    }
}

#if canImport(Glibc)
    private let systemWrite = Glibc.write
#elseif canImport(Musl)
    private let systemWrite = Musl.write
#else
    private let systemWrite = Darwin.write
#endif
