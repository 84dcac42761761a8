import EtcdMembership
import EtcdMetrics
import EtcdRaftMessages
import EtcdSnapshotTransfer
import Logging
import NIOCore
import NIOHTTP1

/// Receives one posted snapshot: its message, and its database, which goes to a file as it arrives. Confined to the
/// event loop; the file is written on the transport's disk threads.
final class SnapshotReceiver: @unchecked Sendable {
    /// How the database is sent.
    enum Form {
        case whole(announcesHash: Bool)
        case chunks(transfer: UInt64, size: Int)
    }

    /// How many bytes may wait for the disk. Beyond that, the connection is not read.
    private static let waitingLimit = 4 << 20

    private let core: TransportCore
    private let connection: PeerServerConnection
    private let form: Form
    private var preamble = SnapshotPreamble()
    private var message: Message?
    private var keeper: (any ArrivingDatabase)?
    /// Bytes of the message that have come.
    private var gathered = 0
    private var waiting: [ByteBuffer] = []
    private var waitingBytes = 0
    private var isWorking = false
    /// Set when the body has ended, to the hash that came after it.
    private var end: (hash: String?, Void)?
    private var isOver = false
    private let startedAt = NIODeadline.now()

    init(_ connection: PeerServerConnection, core: TransportCore, form: Form) {
        self.connection = connection
        self.core = core
        self.form = form
    }

    /// Whether the connection should go on reading.
    var hasRoom: Bool { waitingBytes < Self.waitingLimit }

    func feed(_ chunk: ByteBuffer) {
        guard !isOver else { return }
        if message != nil { return add(chunk) }
        guard core.gatherSnapshotMessage(chunk.readableBytes) else {
            return refuse(503, "too many snapshots in flight")
        }
        gathered += chunk.readableBytes
        do throws(PeerProtocolError) {
            let found = try chunk.readableBytesView.withUnsafeBytes { (bytes) throws(PeerProtocolError) in
                try preamble.feed(bytes)
            }
            guard let found else { return }
            releaseGathered()
            guard begin(found.message) else { return }
            add(chunk.getSlice(at: chunk.writerIndex - found.rest, length: found.rest) ?? ByteBuffer())
        } catch {
            refuse(400, "failed to decode raft message (\(error))")
        }
    }

    private func releaseGathered() {
        core.releaseSnapshotMessage(gathered)
        gathered = 0
    }

    /// Takes the message; false when it is refused.
    private func begin(_ message: Message) -> Bool {
        guard message.type == .snapshot, let index = message.snapshot?.metadata.index, index > 0 else {
            over(connection.response(PeerRefusal.wrongMessageType))
            return false
        }
        if let refusal = message.refusal(receiver: core.settings.memberID, isRemoved: core.removed.contains) {
            core.note(refusal, of: message)
            over(connection.response(to: refusal))
            return false
        }
        self.message = message
        core.settings.metrics.snapshotsBeingReceived[sender].add(1)
        switch form {
        case .whole(let announcesHash):
            keeper = WholeDatabase(
                core.settings, replacing: core.partialDatabase, term: message.term, index: index,
                serial: core.nextSerial(), announcesHash: announcesHash)
        case .chunks(let id, let size):
            let transfer = IncomingTransfer.Description(id: id, term: message.term, index: index, size: size)
            keeper = ChunkedDatabase(transfer, into: core.partialDatabase, core.settings)
        }
        core.logger.info("receiving database snapshot", metadata: metadata)
        return true
    }

    private func add(_ chunk: ByteBuffer) {
        guard chunk.readableBytes > 0 else { return }
        waiting.append(chunk)
        waitingBytes += chunk.readableBytes
        work()
    }

    /// The body is complete.
    func ended(_ trailers: HTTPHeaders?) {
        guard !isOver else { return }
        guard message != nil else {
            return refuse(400, "failed to decode raft message (\(PeerProtocolError.truncated))")
        }
        end = (trailers?.first(name: PeerHeader.databaseSHA256), ())
        work()
    }

    /// Lets a disk thread write what waits, or finish when all is written.
    private func work() {
        guard !isWorking, !isOver, let keeper else { return }
        if !waiting.isEmpty {
            let chunks = waiting
            waiting = []
            let bytes = chunks.reduce(0) { $0 + $1.readableBytes }
            // NIO reuses a buffer that nobody holds. Keeping them until the loop has heard of the write orders that reuse by a
            // lock, which the thread sanitizer sees, and not by a reference count alone.
            run({ try keeper.write(chunks) }) { [self] in withExtendedLifetime(chunks) { waitingBytes -= bytes } }
        } else if let end {
            run({ try keeper.finish(hash: end.hash) }) { [self] isNew in
                // Also if the connection has ended during the check.
                if isNew { deliver(size: keeper.size) }
                succeed()
            }
        }
    }

    private func run<Value: Sendable>(
        _ job: @escaping @Sendable () throws -> Value, then: @escaping @Sendable (Value) -> Void
    ) {
        isWorking = true
        core.diskThreads.runIfActive(eventLoop: core.loop, job).whenComplete { [self] result in
            isWorking = false
            switch result {
            case .success(let value): then(value)
            case .failure(let error): if !isOver { refuse(500, "failed to save KV snapshot (\(error))") }
            }
            if isOver { return discard() }
            connection.readMore()
            work()
        }
    }

    private func deliver(size: Int) {
        guard let message, !core.isStopped else { return }
        let metrics = core.settings.metrics
        metrics.snapshotsReceived[sender].add()
        let took = (NIODeadline.now() - startedAt).nanoseconds
        metrics.snapshotReceipts[sender].observe(nanoseconds: took)
        core.settings.diskMetrics.sentDatabaseSave.observe(nanoseconds: took)
        core.logger.info(
            "received and saved database snapshot",
            metadata: metadata.merging([
                "incoming-snapshot-size-bytes": .stringConvertible(size),
                "download-took": .string("\(took / 1_000_000)ms"),
            ]) { first, _ in first })
        core.events.received(core.posted.add([message], bytes: message.encodedSize))
    }

    private func succeed() {
        guard !isOver else { return }
        isOver = true
        keeper = nil
        core.settings.metrics.snapshotsBeingReceived[sender].add(-1)
        connection.received()
    }

    private func refuse(_ status: Int, _ text: String) {
        core.logger.warning(
            "failed to save incoming database snapshot",
            metadata: metadata.merging(["error": .string(text)]) { first, _ in first })
        over(connection.response(PeerRefusal(status: status, text: text)))
    }

    private func over(_ response: PeerResponse) {
        abandon()
        connection.refuse(response)
    }

    /// The request has failed.
    func abandon() {
        if message != nil && !isOver {
            core.settings.metrics.snapshotsBeingReceived[sender].add(-1)
            core.settings.metrics.snapshotReceiveFailures[sender].add()
        }
        isOver = true
        waiting = []
        releaseGathered()
        if !isWorking { discard() }
    }

    private func discard() {
        guard let keeper else { return }
        self.keeper = nil
        core.diskThreads.submit { _ in keeper.abandon() }
    }

    private var sender: String { Identity.text(message?.from ?? 0) }

    private var metadata: Logger.Metadata {
        [
            "local-member-id": .string(core.identity.memberText),
            "remote-snapshot-sender-id": .string(Identity.text(message?.from ?? 0)),
            "incoming-snapshot-index": .stringConvertible(message?.snapshot?.metadata.index ?? 0),
        ]
    }
}
