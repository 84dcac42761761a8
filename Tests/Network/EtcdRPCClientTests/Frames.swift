import EtcdMessages
import NIOCore
import NIOHPACK
import Testing

@testable import EtcdRPCClient

/// A server's side that is made of frames, written by hand.
struct Frames {
    var bytes = ByteBuffer()
    private var heads = HPACKEncoder(allocator: ByteBufferAllocator())

    mutating func add(_ kind: FrameKind, flags: UInt8 = 0, stream: UInt32 = 0, _ payload: [UInt8] = []) {
        bytes.writeMultipleIntegers(UInt32(payload.count) << 8 | UInt32(kind.rawValue), flags, stream)
        bytes.writeBytes(payload)
    }

    mutating func addHead(_ fields: [(String, String)], stream: UInt32, isLast: Bool = false) throws {
        try heads.beginEncoding(allocator: ByteBufferAllocator())
        for (name, value) in fields { try heads.append(header: name, value: value) }
        let block = try heads.endEncoding()
        add(
            .headers, flags: FrameFlag.endHeaders | (isLast ? FrameFlag.endStream : 0), stream: stream,
            Array(block.readableBytesView))
    }

    /// The response to a unary call.
    mutating func addReply(_ message: [UInt8], stream: UInt32, status: String = "0") throws {
        try addHead([(":status", "200"), ("content-type", "application/grpc")], stream: stream)
        add(.data, stream: stream, [0, 0, 0, 0, UInt8(message.count)] + message)
        try addHead([("grpc-status", status), ("grpc-message", "100%25 gr%C3%BCn")], stream: stream, isLast: true)
    }

    mutating func take() -> ByteBuffer {
        defer { bytes = ByteBuffer() }
        return bytes
    }
}

final class Observer: CallObserver {
    private(set) var messages: [[UInt8]] = []
    private(set) var outcome: String?
    var whenReceived: (() -> Void)?

    func received(_ message: [UInt8]) {
        #expect(outcome == nil, "nothing follows the end")
        messages.append(message)
        whenReceived?()
    }

    func finished(_ outcome: CallOutcome) {
        #expect(self.outcome == nil, "a call ends once")
        switch outcome {
        case .succeeded: self.outcome = "succeeded"
        case .failed(let error): self.outcome = "failed: \(error.code) \(error.message)"
        case .unprocessed: self.outcome = "unprocessed"
        }
    }
}
