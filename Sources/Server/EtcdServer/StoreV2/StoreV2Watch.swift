import EtcdMemberCore
import EtcdMembership
import EtcdRPC
import EtcdStoreV2
import NIOCore

/// A watch on a v2 key: for one change, or with `stream` for all that follow.
///
/// Confined to the connection's event loop.
final class StoreV2Watch: HTTPStreamHandler, @unchecked Sendable {
    /// A stream whose client leaves this many bytes unread is ended: etcd ends one that is a hundred events behind.
    private static let unreadLimit = 4 << 20

    private let call: HTTPCall
    private let request: StoreV2Request
    private let service: StoreV2Service
    private var member: MemberThread { service.member }
    private var status: MemberStatus { service.status }
    private var memory: ResponseMemory { service.large.memory }
    private var watcher: UInt64?
    private var isOver = false
    private var hasBegun = false

    init(_ call: HTTPCall, _ request: StoreV2Request, service: StoreV2Service) {
        self.call = call
        self.request = request
        self.service = service
    }

    func received(_ bytes: [UInt8]) {}
    func writable() {}

    func ended() {
        guard !hasBegun else { return }
        hasBegun = true
        member.ask(.watchStoreV2(request) { [self] update in call.eventLoop.execute { [self] in take(update) } })
    }

    func cancelled() {
        isOver = true
        stopWatching()
    }

    private func take(_ update: StoreV2WatchUpdate) {
        if case .began(let id, _, _) = update { watcher = id }
        guard !isOver else { return stopWatching() }
        switch update {
        case .refused(let error):
            isOver = true
            let refusal = service.refusal(error)
            call.begin(status: refusal.status, headers: refusal.headers)
            call.write(refusal.body)
            call.end()
        case .began(_, let storeIndex, let position):
            call.begin(status: 200, headers: position.headers(storeIndex: storeIndex, clusterID: status.clusterID))
        case .changed(let change):
            // etcd ends a long wait the same way: the client watches again from its last index.
            if memory.refusesUnasked() { return finish() }
            call.write(change.line(now: Clock.unixNanoseconds))
            if !request.stream || call.pendingBytes > Self.unreadLimit { finish() }
        case .ended: finish()
        }
    }

    private func finish() {
        guard !isOver else { return }
        isOver = true
        call.end()
        stopWatching()
    }

    private func stopWatching() {
        guard let id = watcher else { return }
        watcher = nil
        member.ask(.endWatchStoreV2(id))
    }
}
