import EtcdBackend
import EtcdMembership
import EtcdRaftMessages
import EtcdSnapshotTransfer
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix

/// Sends one snapshot, with its database, to a member: it carries out the steps of an `OutgoingTransfer`. Confined to the event
/// loop; a thread of its own reads the database.
final class SnapshotSender: @unchecked Sendable {
    /// The receiver says from memory what it has. Without an answer, a transfer begins in etcd's form, or asks again to resume.
    private static let questionTimeout = TimeAmount.seconds(5)

    var to: UInt64 { message.to }
    private let message: Message
    /// Nil once the transfer no longer needs it.
    private var database: BackendSnapshot?
    private let size: Int
    private let core: TransportCore
    private let picker: URLPicker
    private let id = UInt64.random(in: 0 ... .max)
    private var transfer: OutgoingTransfer
    private let thread = NIOThreadPool(numberOfThreads: 1)
    /// Closed at the end, after which the event loop may be gone.
    private let gate = ChunkGate(1)
    private let questions: RequestConnection
    private var pause: Scheduled<Void>?
    private var post: SnapshotPost?
    private let startedAt = NIODeadline.now()
    /// What both members support.
    private var compression: ChunkCompression?
    private var sentBytes = 0
    private var lastError = TransportError.closed
    private var isFinished = false
    private let finished: (SnapshotSender, TransportError?) -> Void

    /// A transfer of `message` and `database`, after which `finished` is called with the error, if there was one.
    init(
        _ message: Message, _ database: BackendSnapshot, picker: URLPicker, core: TransportCore,
        finished: @escaping (SnapshotSender, TransportError?) -> Void
    ) {
        self.message = message
        self.database = database
        size = database.size
        self.picker = picker
        self.core = core
        self.finished = finished
        transfer = OutgoingTransfer(size: database.size, limits: core.settings.transferLimits)
        questions = RequestConnection(dialer: core.dialer)
    }

    func start() {
        guard picker.pick() != nil else { return finish(.noURL) }
        log(.info, "sending database snapshot")
        thread.start()
        // Before the connection is made, since a member of etcd does not wait that long for the next byte.
        thread.submit { [self, database] state in
            guard state == .active else { return }
            let result = Result { try database?.check() }
            guard (try? gate.pass()) != nil else { return }
            core.loop.execute { [self] in
                if case .failure(let error) = result { return finish(.malformed("\(error)")) }
                ask()
            }
        }
    }

    /// Asks the receiver whether it takes chunks, and how many bytes of this transfer it has.
    private func ask() {
        guard !isFinished else { return }
        guard let url = picker.pick() else { return finish(.noURL) }
        let question = RequestConnection.Question(
            method: .GET, path: SnapshotBody.chunksPath, headers: transferHeaders(to: url), body: nil,
            answerLimit: SnapshotPost.answerLimit, timeout: Self.questionTimeout)
        questions.ask(question, at: url) { [self] result in
            guard !isFinished else { return }
            questions.close()
            var answer = OutgoingTransfer.Answer.unanswered
            if case .success(let response) = result {
                if response.status == 404 { answer = .unsupported }
                if response.status == 200,
                    let bytes = response.headers.first(name: PeerHeader.snapshotOffset).flatMap({ Int($0) })
                {
                    answer = .has(bytes: bytes)
                    let offered = response.headers[canonicalForm: PeerHeader.snapshotCompression]
                    compression = core.settings.compression.flatMap { offered.contains($0.name[...]) ? $0 : nil }
                }
            }
            carryOut(transfer.take(answer, now: NIODeadline.now().milliseconds), url)
        }
    }

    private func transferHeaders(to url: ServiceURL) -> HTTPHeaders {
        var headers = core.headers(to: url)
        headers.add(name: PeerHeader.snapshotTransfer, value: String(id, radix: 16))
        headers.add(name: PeerHeader.snapshotSize, value: "\(size)")
        return headers
    }

    private func carryOut(_ step: OutgoingTransfer.Step, _ url: ServiceURL) {
        switch step {
        case .sendWhole:
            var headers = core.headers(to: url)
            headers.add(name: "Trailer", value: PeerHeader.databaseSHA256)
            send(to: url, path: "/raft/snapshot", headers) { [database] send in
                var hash = DatabaseHash()
                try database?.write { chunk in
                    hash.update(chunk)
                    try send(ByteBuffer(bytes: chunk))
                }
                return [PeerHeader.databaseSHA256: hash.text]
            }
        case .sendChunks(let offset):
            if offset > 0 {
                log(
                    .info, "resuming database snapshot",
                    ["offset": .stringConvertible(offset), "error": .string("\(lastError)")])
            }
            let limits = core.settings.transferLimits
            send(to: url, path: SnapshotBody.chunksPath, transferHeaders(to: url)) { [database, id, compression] send in
                guard let database else { return nil }
                var encoder = ChunkEncoder(transfer: id, compression: compression, limits: limits)
                try encoder.encode(database, from: offset) { header, body in
                    var bytes = ByteBufferAllocator().buffer(capacity: header.count + body.count)
                    bytes.writeBytes(header)
                    bytes.writeBytes(body)
                    try send(bytes)
                }
                return nil
            }
        case .ask(let delay):
            picker.unreachable(url)
            pause = core.loop.scheduleTask(in: .milliseconds(delay)) { self.ask() }
        case .giveUp:
            picker.unreachable(url)
            finish(lastError)
        }
    }

    private func send(to url: ServiceURL, path: String, _ headers: HTTPHeaders, _ body: @escaping SnapshotPost.Body) {
        let post = SnapshotPost(core: core) { [self] outcome, bytes in
            self.post = nil
            sentBytes += bytes
            switch outcome {
            case .accepted: finish(nil)
            case .failed(let error):
                picker.unreachable(url)
                finish(error)
            case .broken(let error):
                lastError = error
                carryOut(transfer.connectionBroke(now: NIODeadline.now().milliseconds), url)
            }
        }
        self.post = post
        post.start(message, to: url, path: path, headers, on: thread, body)
    }

    func tick(_ now: NIODeadline) {
        post?.tick(now)
        guard let since = post?.awaitsVerdictSince else { return }
        transfer.awaitVerdict(quietFor: now.milliseconds - since.milliseconds)
        if !transfer.needsDatabase { database = nil }
    }

    /// Ends the transfer.
    func finish(_ error: TransportError?) {
        guard !isFinished else { return }
        isFinished = true
        gate.close()
        pause.take()?.cancel()
        questions.close()
        post.take()?.cancel()
        thread.shutdownGracefully { _ in }
        if let error {
            log(.warning, "failed to send database snapshot", ["error": .string("\(error)")])
        } else {
            let took = (NIODeadline.now() - startedAt).nanoseconds / 1_000_000
            log(
                .info, "sent database snapshot",
                ["took": .string("\(took)ms"), "sent-bytes": .stringConvertible(sentBytes)])
        }
        finished(self, error)
    }

    private func log(_ level: Logger.Level, _ text: Logger.Message, _ more: Logger.Metadata = [:]) {
        core.logger.log(
            level: level, text,
            metadata: [
                "snapshot-index": .stringConvertible(message.snapshot?.metadata.index ?? 0),
                "remote-peer-id": .string(Identity.text(message.to)), "bytes": .stringConvertible(size),
                "remote-peer-urls": core.urls(of: message.to),
            ].merging(more) { first, _ in first })
    }
}

extension NIODeadline {
    /// On the monotonic clock.
    var milliseconds: Int64 { Int64(uptimeNanoseconds / 1_000_000) }
}
