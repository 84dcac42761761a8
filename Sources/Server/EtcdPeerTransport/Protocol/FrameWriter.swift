import EtcdInvariants
import EtcdRaftMessages
import EtcdWireFormat

/// Writes into memory whose size the caller has worked out.
struct FrameWriter {
    private let memory: UnsafeMutableRawBufferPointer
    private(set) var position = 0

    init(_ memory: UnsafeMutableRawBufferPointer) {
        self.memory = memory
    }

    mutating func byte(_ value: UInt8) {
        invariant(position < memory.count, "a frame is longer than its computed size")
        memory[position] = value
        position += 1
    }

    mutating func bigEndian(_ value: UInt64) {
        invariant(memory.count - position >= 8, "a frame is longer than its computed size")
        memory.storeBytes(of: value.bigEndian, toByteOffset: position, as: UInt64.self)
        position += 8
    }

    mutating func bytes(_ value: [UInt8]) {
        invariant(memory.count - position >= value.count, "a frame is longer than its computed size")
        value.withUnsafeBytes { UnsafeMutableRawBufferPointer(rebasing: memory[position...]).copyMemory(from: $0) }
        position += value.count
    }

    mutating func varint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            byte(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        byte(UInt8(rest))
    }

    /// The entry's data goes straight from the log's array into the frame.
    mutating func entry(_ entry: Entry) {
        let end = position + entry.encodedSize
        field(1, entry.type.rawValue)
        field(2, entry.term)
        field(3, entry.index)
        if !entry.data.isEmpty { field(4, entry.data) }
        invariant(position == end, "an entry takes as many bytes as it says")
    }

    /// The bytes of `message.encoded()`, without an array in between.
    mutating func message(_ message: Message) {
        field(1, message.type.rawValue)
        field(2, message.to)
        field(3, message.from)
        field(4, message.term)
        field(5, message.logTerm)
        field(6, message.index)
        for next in message.entries {
            delimiter(7, length: next.encodedSize)
            entry(next)
        }
        field(8, message.commit)
        field(9, message.snapshot?.encoded() ?? Message.noSnapshot)
        field(10, message.reject ? 1 : 0)
        field(11, message.rejectHint)
        if !message.context.isEmpty { field(12, message.context) }
        if message.vote != 0 { field(13, message.vote) }
        for response in message.responses { field(14, response.encoded()) }
    }

    private mutating func field(_ number: UInt8, _ value: UInt64) {
        byte(number << 3)
        varint(value)
    }

    private mutating func field(_ number: UInt8, _ value: [UInt8]) {
        delimiter(number, length: value.count)
        bytes(value)
    }

    private mutating func delimiter(_ number: UInt8, length: Int) {
        byte(number << 3 | 2)
        varint(UInt64(length))
    }
}
