import EtcdMembership
import EtcdRaftMessages
import Logging
import NIOCore

/// Writes one of the streams that a peer has opened. Confined to the event loop.
final class StreamWriter: @unchecked Sendable {
    /// How many messages and bytes may wait for the network, as in etcd.
    private static let messageLimit = 4096
    private static let byteLimit = 50 << 20
    /// A batch is written out at this size, so that the socket does not wait for the end of a long one.
    private static let batchSize = 1 << 20
    /// Room for eight hexadecimal digits and a line break.
    private static let chunkHeadSize = 10

    private let id: UInt64
    private let core: TransportCore
    private var encoder: StreamEncoder
    private var connection: PeerServerConnection?
    /// A chunk of the response, whose length is filled in when it is written.
    private var batch = ByteBuffer()
    private var batchedMessages = 0
    /// What has been written and not yet been taken by the network.
    private var waitingMessages = 0
    private var waitingBytes = 0
    /// All that was written since the stream was opened, and how much of it the network had taken at the last look.
    private var writtenBytes = 0
    private var takenBytes = 0
    private var lastWrite = NIODeadline.now()
    private var lastProgress = NIODeadline.now()
    private var hasWarned = false

    init(_ kind: StreamKind, to id: UInt64, core: TransportCore) {
        encoder = StreamEncoder(kind)
        self.id = id
        self.core = core
    }

    private var kind: StreamKind { encoder.kind }
    private var peer: Peer? { core.peers[id] }
    /// Whether the peer has opened the stream.
    var isOpen: Bool { connection != nil }

    /// The peer has opened the stream. If there was one already, the new one replaces it.
    func attach(_ new: PeerServerConnection) {
        end("replaced")
        encoder = StreamEncoder(kind)
        connection = new
        new.streams(for: self)
        (waitingMessages, waitingBytes, writtenBytes, takenBytes) = (0, 0, 0, 0)
        (lastWrite, lastProgress) = (.now(), .now())
        peer?.streamsChanged()
        log(.info, "established TCP streaming connection with remote peer")
    }

    /// Adds `message` to the batch, or drops it when too much waits already.
    func send(_ message: Message) {
        let size = encoder.size(of: message)
        guard waitingMessages + batchedMessages < Self.messageLimit,
            waitingBytes + batch.readableBytes + size <= Self.byteLimit
                || waitingMessages + batchedMessages == 0
        else { return drop(message) }
        if batchedMessages == 0 { batch.writeRepeatingByte(0, count: Self.chunkHeadSize) }
        batch.writeWithUnsafeMutableBytes(minimumWritableBytes: size) { memory in
            encoder.encode(message, into: memory)
            return size
        }
        batchedMessages += 1
        if batch.readableBytes >= Self.batchSize { flush() }
    }

    private func drop(_ message: Message) {
        if !hasWarned {
            hasWarned = true
            log(.warning, "dropped internal Raft message since sending buffer is full")
        }
        peer?.lost()
    }

    /// Writes the batch to the network.
    func flush() {
        guard batchedMessages > 0, let connection else { return }
        finishChunk()
        let (messages, bytes) = (batchedMessages, batch.readableBytes)
        let now = NIODeadline.now()
        if waitingBytes == 0 { lastProgress = now }
        lastWrite = now
        waitingMessages += messages
        waitingBytes += bytes
        writtenBytes += bytes
        batchedMessages = 0
        let written = connection.stream(batch)
        // Not copied: the buffer is reused once the network has released it.
        batch.clear(minimumCapacity: min(bytes, Self.batchSize))
        written.whenComplete { [weak self] result in
            guard let self, case .success = result, connection === self.connection else { return }
            waitingMessages -= messages
            waitingBytes -= bytes
            if waitingBytes == 0 { hasWarned = false }
            peer?.sent(bytes)
        }
    }

    private func finishChunk() {
        var length = batch.readableBytes - Self.chunkHeadSize
        var position = batch.readerIndex + Self.chunkHeadSize - 2
        _ = batch.setStaticString("\r\n", at: position)
        repeat {
            let digit = UInt8(truncatingIfNeeded: length & 0xf)
            position -= 1
            _ = batch.setInteger(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10, at: position)
            length >>= 4
        } while length > 0
        batch.moveReaderIndex(to: position)
        batch.writeStaticString("\r\n")
    }

    func tick(_ now: NIODeadline) {
        guard let connection else { return }
        if waitingBytes > 0 {
            // A slow network takes a large batch bit by bit.
            let taken = writtenBytes - connection.unwrittenBytes
            if taken > takenBytes { lastProgress = now }
            connection.growSendBuffer(taken: taken - takenBytes)
            takenBytes = taken
            if now - lastProgress > .milliseconds(core.settings.writeTimeout) { broken(TransportError.timedOut) }
            return
        }
        takenBytes = writtenBytes
        if now - lastWrite >= PeerTimeout.linkHeartbeat {
            send(.linkHeartbeat)
            flush()
        }
    }

    /// The peer, or the network, has ended `connection`.
    func detached(_ old: PeerServerConnection) {
        if old === connection { broken(TransportError.closed) }
    }

    private func broken(_ reason: TransportError) {
        end("\(reason)")
        peer?.deactivate("write on \(kind.name)", reason)
    }

    private func end(_ reason: String) {
        guard let old = connection else { return }
        connection = nil
        old.close()
        if waitingMessages + batchedMessages > 0 { peer?.lost(waitingMessages + batchedMessages) }
        batchedMessages = 0
        batch.clear()
        peer?.streamsChanged()
        log(.warning, "lost TCP streaming connection with remote peer", ["error": .string(reason)])
    }

    func stop() {
        end("stopped")
    }

    private func log(_ level: Logger.Level, _ text: Logger.Message, _ more: Logger.Metadata = [:]) {
        core.logger.log(
            level: level, text,
            metadata: [
                "stream-writer-type": .string(kind.name), "local-member-id": .string(core.identity.memberText),
                "remote-peer-id": .string(Identity.text(id)), "remote-peer-urls": core.urls(of: id),
            ].merging(more) { first, _ in first })
    }
}
