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

    mutating func bytes(_ value: ArraySlice<UInt8>) {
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
        byte(1 << 3)
        varint(entry.type.rawValue)
        byte(2 << 3)
        varint(entry.term)
        byte(3 << 3)
        varint(entry.index)
        if !entry.data.isEmpty {
            byte(4 << 3 | 2)
            varint(UInt64(entry.data.count))
            bytes(entry.data[...])
        }
        invariant(position == end, "an entry takes as many bytes as it says")
    }
}
