import EtcdBudget
import EtcdMembership
import EtcdRaftMessages
import Logging
import NIOCore

/// Writes one of the streams that a peer has opened. Confined to the event loop.
final class StreamWriter: @unchecked Sendable {
    /// Further messages stay unencoded once this many bytes wait for the network: until then they share their entries with the log.
    /// A small budget allows only as many as a stream may bring.
    private static let encodedLimit = 8 << 20
    /// A batch is written out at this size, so that the socket does not wait for the end of a long one.
    private static let batchSize = 1 << 20
    /// Room for eight hexadecimal digits and a line break.
    private static let chunkHeadSize = 10

    private let id: UInt64
    private let core: TransportCore
    /// Set while that runs.
    var peer: Peer?
    private var encoder: StreamEncoder
    private var connection: PeerServerConnection?
    var unconfirmed: UnconfirmedMessages
    /// A chunk of the response, whose length is filled in when it is written.
    private var batch = ByteBuffer()
    private var batchedMessages = 0
    /// The messages behind the batch, and what they would take.
    private var held = CircularBuffer<Message>()
    private var heldBytes = 0
    /// What has been written and not yet been taken by the network.
    private var waitingMessages = 0
    private var waitingBytes = 0
    /// All that was written since the stream was opened, and how much of it the network had taken at the last look.
    private var writtenBytes = 0
    private var takenBytes = 0
    private var acknowledgedBytes: UInt64 = 0
    private var lastWrite = NIODeadline.now()
    private var lastProgress = NIODeadline.now()
    private var hasWarned = false
    private var isFlushing = false

    init(_ kind: StreamKind, to id: UInt64, core: TransportCore) {
        encoder = StreamEncoder(kind)
        self.id = id
        self.core = core
        unconfirmed = UnconfirmedMessages(byteLimit: core.settings.queueBytes)
    }

    private var kind: StreamKind { encoder.kind }
    /// Whether the peer has opened the stream.
    var isOpen: Bool { connection != nil }

    /// The peer has opened the stream, and has read it up to `position` if it can resume. `new` replaces any other connection.
    func attach(_ new: PeerServerConnection, at position: StreamPosition?) {
        write()
        let (start, repeated) = unconfirmed.resume(at: position, orBegin: .random(in: 1 ... .max))
        if start.session == position?.session {
            connection.take()?.close()
        } else {
            // A peer that cannot resume may read on.
            end("replaced", finishes: true)
        }
        if kind == .messages { new.limitUnsentBytes(to: Outbox.chunkSize) }
        encoder = StreamEncoder(kind)
        connection = new
        (waitingMessages, waitingBytes, writtenBytes, takenBytes) = (0, 0, 0, 0)
        (lastWrite, lastProgress) = (.now(), .now())
        log(.info, "established TCP streaming connection with remote peer")
        new.beginStream(at: start, for: self)
        // The peer may be gone by now, which shows when something is written.
        for message in repeated where isOpen { addToBatch(message) }
        peer?.streamsChanged()
    }

    private var unsentBytes: Int { waitingBytes + (batchedMessages > 0 ? batch.readableBytes : 0) }

    /// Whether the entries of `message` would not hold up what follows them.
    func hasRoom(for message: Message) -> Bool {
        held.isEmpty && unsentBytes + Outbox.entryBytes(of: message) <= Outbox.chunkSize
    }

    /// Whether the network has taken everything.
    var isDrained: Bool { held.isEmpty && unsentBytes == 0 }

    private var isFull: Bool {
        unsentBytes + waitingMessages * Outbox.messageCost >= min(Self.encodedLimit, core.settings.backlogBytes)
    }

    /// Adds `message` to the batch, or holds it until the network has taken more.
    func send(_ message: Message) {
        guard isFull || !held.isEmpty else { return encode(message) }
        // Raft has gone back to earlier entries, or leads in another term, and sends again what is still of use.
        if kind == .appends, let last = held.last, message.term != last.term || message.index < last.index {
            (held, heldBytes) = ([], 0)
        }
        // Raft has no more in flight, and repeats what is dropped.
        guard heldBytes < core.settings.queueBytes else { return drop(message) }
        held.append(message)
        heldBytes += Outbox.messageCost + Outbox.entryBytes(of: message)
    }

    private func encode(_ message: Message) {
        if !message.isLinkHeartbeat {
            let expiry = NIODeadline.now().milliseconds + core.settings.requestTimeout
            unconfirmed.add(message, bytes: Outbox.messageCost + Outbox.entryBytes(of: message), expiry: expiry)
        }
        addToBatch(message)
    }

    private func addToBatch(_ message: Message) {
        let size = encoder.size(of: message)
        if batchedMessages == 0 { batch.writeRepeatingByte(0, count: Self.chunkHeadSize) }
        batch.writeWithUnsafeMutableBytes(minimumWritableBytes: size) { memory in
            encoder.encode(message, into: memory)
            return size
        }
        batchedMessages += 1
        if batch.readableBytes >= Self.batchSize { write() }
    }

    private func drop(_ message: Message) {
        core.settings.policy.ledger.note(.peerQueue)
        if !hasWarned {
            hasWarned = true
            log(.warning, "dropped internal Raft message since sending buffer is full")
        }
        peer?.lost()
    }

    /// Writes the batch to the network, and as much of the outbox as that takes now.
    func flush() {
        guard !isFlushing else { return }
        isFlushing = true
        defer { isFlushing = false }
        write()
        // The network may take a write at once, and then no completion follows that would go on here.
        while isOpen, !isFull, !held.isEmpty {
            while !isFull, let message = held.popFirst() {
                heldBytes -= Outbox.messageCost + Outbox.entryBytes(of: message)
                encode(message)
            }
            write()
        }
        guard kind == .messages, let pipeline = peer?.pipeline, !pipeline.outbox.isEmpty else { return }
        while isOpen,
            let message = pipeline.outbox.takeControl() ?? (waitingBytes == 0 ? pipeline.outbox.takeBulk() : nil)
        {
            send(message)
            if batch.readableBytes >= Outbox.chunkSize { write() }
        }
        write()
    }

    private func write() {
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
        let isTaken = connection.stream(batch)
        // Not copied: the buffer is reused once the network has released it.
        batch.clear(minimumCapacity: min(bytes, Self.batchSize))
        if isTaken { return taken(messages, bytes: bytes, by: connection) }
        connection.drained().whenSuccess { self.taken(messages, bytes: bytes, by: connection) }
    }

    private func taken(_ messages: Int, bytes: Int, by connection: PeerServerConnection) {
        guard connection === self.connection else { return }
        waitingMessages -= messages
        waitingBytes -= bytes
        peer?.sent(bytes)
        if waitingBytes == 0 { hasWarned = false }
        if !held.isEmpty || waitingBytes == 0 && kind == .messages { flush() }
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

    func discount(_ pause: TimeAmount, now: NIODeadline) { lastProgress = min(lastProgress + pause, now) }

    func tick(_ now: NIODeadline) {
        unconfirmed.expire(now: now.milliseconds)
        guard let connection else { return }
        if waitingBytes > 0 {
            // A slow network takes a large batch bit by bit, and a full send buffer takes nothing until a third of it has drained.
            let taken = writtenBytes - connection.unwrittenBytes
            let acknowledged = exchange(&acknowledgedBytes, with: connection.acknowledgedBytes)
            if taken > takenBytes || acknowledged != acknowledgedBytes { lastProgress = now }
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
        guard old === connection else { return }
        // Only what TCP might still deliver is repeated. Clients are told of this loss, and their next writes must stay the last.
        unconfirmed.dropAll()
        broken(TransportError.closed)
    }

    private func broken(_ reason: TransportError) {
        end("\(reason)")
        peer?.streamsChanged()
        peer?.deactivate("write on \(kind.name)", reason)
    }

    /// - Parameter finishes: whether the network still gets the time to take what was written.
    private func end(_ reason: String, finishes: Bool = false) {
        guard let old = connection else { return }
        connection = nil
        var lost = waitingMessages + batchedMessages
        if finishes, lost > 0 {
            old.finishStream().whenFailure { [self, lost] _ in peer?.lost(lost) }
            lost = 0
        } else {
            old.close()
        }
        lost += held.count
        (held, heldBytes) = ([], 0)
        if lost > 0 { peer?.lost(lost) }
        batchedMessages = 0
        batch.clear()
        log(
            .warning, "lost TCP streaming connection with remote peer",
            ["error": .string(reason), "unsent-messages": .stringConvertible(lost)])
    }

    func stop() {
        peer = nil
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
