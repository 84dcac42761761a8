import EtcdConsensus
import EtcdMemberCore

/// The `LeaseKeepAlive` streams of one process, each of which carries several leases.
final class KeepAliveStreams {
    typealias Reply = (MemberProcess.Reply) -> Void
    /// Hands a renewal to the member.
    typealias Send = (KeepAliveStreamID, @escaping Reply) -> Void
    private typealias Queue = KeepAliveQueue<(id: KeepAliveStreamID, send: Send, reply: Reply)>

    private struct Stream {
        var id: KeepAliveStreamID
        var queue: Queue
        /// What waits in flow control.
        var unread: [(lease: Int64, send: Send, reply: Reply)] = []
    }

    static let usualCount = 5

    private var limits = KeepAliveLimits()
    private weak var process: MemberProcess?
    private var streams: [Stream] = []
    private var underWay = 0
    private var lastCancelled = KeepAliveStreamID.max

    init(of process: MemberProcess) {
        self.process = process
        if !process.world.settings.hasLastingConditions { (limits.stream, limits.crowd) = (3, 6) }
    }

    /// A lease shares its stream with the one whose ID is its negative. A holder that `cancels` opens one, and does not wait.
    func renew(_ lease: Int64, cancels: Bool, reply: @escaping Reply, send: @escaping Send) {
        if cancels {
            lastCancelled -= 1
            send(lastCancelled, reply)
            process?.tellRaft(.keepAliveEnded(lastCancelled))
            return
        }
        let stream = Int(abs(lease)) % (process?.world.progress?.keepAliveStreams ?? Self.usualCount)
        while streams.count <= stream { streams.append(Stream(id: UInt64(streams.count) << 32, queue: Queue(limits))) }
        streams[stream].unread.append((lease, send, reply))
        read(stream)
    }

    private func read(_ stream: Int) {
        while !streams[stream].unread.isEmpty, streams[stream].queue.hasRoom(underWay: underWay) {
            let (lease, send, reply) = streams[stream].unread.removeFirst()
            let position = streams[stream].queue.add((streams[stream].id, send, reply), for: lease)
            underWay += 1
            send(streams[stream].id) { [self] response in
                underWay -= 1
                respond(streams[stream].queue.finish(position, with: response), on: stream)
            }
        }
    }

    private func respond(_ due: [Queue.Due], on stream: Int) {
        for (_, request, response, hasWaited) in due {
            if hasWaited, case .success = response { request.send(request.id) { _ in } }
            // An error ends a stream, and its clients open the next.
            if case .failure = response, request.id == streams[stream].id {
                streams[stream].id += 1
                process?.tellRaft(.keepAliveEnded(request.id))
            }
            request.reply(response)
        }
        read(stream)
        guard let process, streams[stream].queue.startsTimer() else { return }
        process.later(process.keepAliveHold) { [self] in respond(streams[stream].queue.timerFired(), on: stream) }
    }
}

extension SimulatedMachine {
    /// Every third does not, like upstream etcd.
    var takesLeaseBatches: Bool { number % 3 != 0 }
}

extension MemberProcess {
    /// In microseconds.
    var keepAliveHold: Int64 { 1_000 * KeepAliveLimits.holdMilliseconds(election: core.settings.electionMilliseconds) }
}
