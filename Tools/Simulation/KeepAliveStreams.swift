import EtcdMemberCore

/// The `LeaseKeepAlive` streams of one process. Its callers give up and send again, so a stream gets several renewals at once.
final class KeepAliveStreams {
    typealias Reply = (MemberProcess.Reply) -> Void
    /// Hands a renewal to the member.
    typealias Send = (@escaping Reply) -> Void

    private final class Stream {
        var queue: KeepAliveQueue<(send: Send, reply: Reply), MemberProcess.Reply>
        /// What waits in flow control.
        var unread: [(send: Send, reply: Reply)] = []

        init() {
            var limits = KeepAliveLimits()
            (limits.stream, limits.crowd) = (3, 16)
            queue = KeepAliveQueue(limits)
        }
    }

    /// By lease.
    private var streams: [Int64: Stream] = [:]
    private var underWay = 0

    func renew(_ lease: Int64, reply: @escaping Reply, send: @escaping Send) {
        if streams[lease] == nil { streams[lease] = Stream() }
        streams[lease]?.unread.append((send, reply))
        read(lease)
    }

    private func read(_ lease: Int64) {
        guard let stream = streams[lease] else { return }
        while !stream.unread.isEmpty, stream.queue.hasRoom(underWay: underWay) {
            let request = stream.unread.removeFirst()
            let position = stream.queue.add(request)
            underWay += 1
            request.send { [self] response in
                underWay -= 1
                for (request, response, hasWaited) in stream.queue.finish(position, with: response) {
                    if hasWaited, case .success = response { request.send { _ in } }
                    request.reply(response)
                }
                read(lease)
            }
        }
        if stream.queue.isEmpty { streams[lease] = nil }
    }
}
