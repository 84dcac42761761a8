import EtcdBudget
import EtcdRaftMessages
import Logging
import NIOCore
import NIOHTTP1

/// Holds a member's ``Outbox``, and posts its messages while the member has not opened its stream. Confined to the event
/// loop.
final class Pipeline {
    /// How many posts may be in progress, as in etcd. The first connection is left to messages without entries, and on the others
    /// those come last, so that neither kind can starve the other.
    private static let connectionCount = 4
    /// A post has a second more for this many bytes. Only a dead connection is slower, and it holds up nothing but other entries.
    private static let slowestRate = 16 << 10
    /// The longest response to a post, in bytes. Responses are empty or one line.
    private static let answerLimit = 64 << 10

    /// While the member's stream of messages is open, that takes from it.
    var outbox: Outbox
    private let id: UInt64
    private let picker: URLPicker
    private let core: TransportCore
    private let connections: [RequestConnection]
    private var isPosting = false
    private var isStopped = false

    init(_ id: UInt64, picker: URLPicker, core: TransportCore) {
        self.id = id
        self.picker = picker
        self.core = core
        outbox = Outbox(lifetime: .milliseconds(core.settings.requestTimeout), byteLimit: core.settings.queueBytes)
        connections = (0..<Self.connectionCount).map { _ in RequestConnection(dialer: core.dialer) }
    }

    private var peer: Peer? { core.peers[id] }

    /// Puts `message` into the outbox.
    func send(_ message: Message) {
        guard message.type != .snapshot else { return core.events.snapshotReported(id, false) }
        let loss = outbox.add(message, now: .now())
        if loss.messages > 0 { core.settings.policy.ledger.note(.peerQueue) }
        report(loss, "dropped internal Raft message since sending buffer is full")
        postWaiting()
    }

    func postWaiting() {
        // A post that fails at once comes back here.
        guard !isPosting, !isStopped, peer?.hasStream != true else { return }
        isPosting = true
        defer { isPosting = false }
        for connection in connections {
            while !connection.isBusy,
                let message = (connection === connections[0] ? nil : outbox.takeBulk()) ?? outbox.takeControl()
            {
                post(message, on: connection)
            }
        }
    }

    /// Counts a loss and tells Raft. Proposals are logged, too, since their clients learn of it only by a timeout.
    private func report(_ loss: Outbox.Loss, _ reason: @autoclosure () -> String) {
        guard loss.messages > 0 else { return }
        if let peer { peer.lost(loss.messages) } else { core.events.unreachable(id) }
        guard loss.proposals > 0 else { return }
        core.warn(
            "failed to forward proposals to the leader", about: "proposals \(id)",
            [
                "remote-peer-id": .string(String(id, radix: 16)), "proposals": .stringConvertible(loss.proposals),
                "error": .string(reason()),
            ])
    }

    private func lost(_ message: Message, _ reason: TransportError) {
        var loss = Outbox.Loss()
        loss.add(message)
        report(loss, "\(reason)")
    }

    private func post(_ message: Message, on connection: RequestConnection) {
        guard let url = picker.pick() else { return lost(message, .noURL) }
        var headers = core.headers(to: url)
        headers.add(name: "Content-Type", value: "application/protobuf")
        let body = ByteBuffer(bytes: message.encoded())
        let question = RequestConnection.Question(
            method: .POST, path: "/raft", headers: headers, body: body, answerLimit: Self.answerLimit,
            timeout: core.setUpAndAnswerTimeout + .seconds(Int64(body.readableBytes / Self.slowestRate)))
        connection.ask(question, at: url) { [self] result in
            guard !isStopped else { return }
            do throws(TransportError) {
                try PostAnswer.check(result)
                peer?.activate()
                peer?.sent(body.readableBytes)
            } catch {
                picker.unreachable(url)
                if PostAnswer.saysRemoved(result) { core.reportRemoval() }
                peer?.failedToPost("write \(message.type) by pipeline", error)
                peer?.complain(error)
                lost(message, error)
            }
            postWaiting()
        }
    }

    func tick(_ now: NIODeadline) {
        for connection in connections { connection.closeIfIdle(now) }
        report(outbox.expire(now), "the connection was too slow for the request timeout")
    }

    func stop() {
        isStopped = true
        _ = outbox.expire(.distantFuture)
        for connection in connections { connection.close() }
    }
}

/// What the response to a posted message or snapshot means.
enum PostAnswer {
    /// Throws unless the member accepted what was posted.
    static func check(_ result: Result<RequestConnection.Answer, any Error>) throws(TransportError) {
        switch result {
        case .success(let answer):
            if answer.status != 204 { throw .status(Int(answer.status), String(buffer: answer.body)) }
        case .failure(let error):
            if let error = error as? TransportError { throw error }
            throw .connect("\(error)")
        }
    }

    /// Whether the member refused because this one was removed. Other uses of the status must not end this member.
    static func saysRemoved(_ result: Result<RequestConnection.Answer, any Error>) -> Bool {
        guard case .success(let answer) = result, answer.status == 403 else { return false }
        return String(buffer: answer.body).contains(PeerRefusal.removedSender)
    }
}
