/// Borrowed bytes that have an address even when they are empty, so that comparing and copying need no unwrapping.
struct ByteView {
    let start: UnsafeRawPointer
    let count: Int

    @inline(__always)
    init(start: UnsafeRawPointer, count: Int) {
        self.start = start
        self.count = count
    }

    @inline(__always)
    init(_ buffer: UnsafeRawBufferPointer) {
        self.start = buffer.baseAddress ?? Self.nowhere
        self.count = buffer.count
    }

    @inline(__always)
    var buffer: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: start, count: count) }

    var array: [UInt8] { [UInt8](buffer) }

    /// The address of views without bytes; never read.
    static var nowhere: UnsafeRawPointer { UnsafeRawPointer(noBytes) }

    private nonisolated(unsafe) static let noBytes = UnsafeMutableRawPointer.allocate(byteCount: 8, alignment: 8)

    /// Negative, zero or positive as `self` sorts before, with or after `other`: bytewise, a prefix first.
    ///
    /// Eight bytes at a time as big-endian numbers, which order as the bytes do; keys are short, so this beats a call.
    @inline(__always)
    func compare(_ other: ByteView) -> Int {
        let common = min(count, other.count)
        var offset = 0
        while offset &+ 8 <= common {
            let left = start.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            let right = other.start.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            if left != right { return left.bigEndian < right.bigEndian ? -1 : 1 }
            offset &+= 8
        }
        while offset < common {
            let left = start.load(fromByteOffset: offset, as: UInt8.self)
            let right = other.start.load(fromByteOffset: offset, as: UInt8.self)
            if left != right { return left < right ? -1 : 1 }
            offset &+= 1
        }
        return count &- other.count
    }
    /// Three keys of the same length as numbers that order as the keys do, read from where the first and the last begin
    /// to differ. Nil when the keys are shorter than eight bytes.
    @inline(__always)
    func numbers(_ middle: ByteView, _ last: ByteView) -> (UInt64, UInt64, UInt64)? {
        guard count >= 8 else { return nil }
        var offset = min((number(at: 0) ^ last.number(at: 0)).leadingZeroBitCount &>> 3, count &- 8)
        while offset &+ 8 < count, byte(at: offset) == last.byte(at: offset) { offset &+= 1 }
        return (number(at: offset), middle.number(at: offset), last.number(at: offset))
    }

    @inline(__always)
    private func byte(at offset: Int) -> UInt8 { start.load(fromByteOffset: offset, as: UInt8.self) }

    @inline(__always)
    private func number(at offset: Int) -> UInt64 {
        start.loadUnaligned(fromByteOffset: offset, as: UInt64.self).bigEndian
    }
}
