import EtcdMessages
import EtcdRPC
import EtcdRPCClient
import NIOCore

/// A client's connection to a member in the same process: calls go straight to the methods. Confined to one of the
/// server's event loops.
final class InProcessConnection: CallConnection, @unchecked Sendable {
    private let server: Server
    private let eventLoop: any EventLoop
    private var metadata: [(String, String)] = []
    private var calls: [ObjectIdentifier: Call] = [:]
    /// Events that arrived while the client was still sending. They are delivered when it is done.
    private var untold: [() -> Void] = []
    private var isAsking = false
    private(set) var isUsable = true

    init(_ server: Server, on eventLoop: any EventLoop) {
        self.server = server
        self.eventLoop = eventLoop
    }

    func setMetadata(_ metadata: [(String, String)]) { self.metadata = metadata }

    func open(_ remote: RemoteCall, path: String, extra: [(String, String)]) {
        isAsking = true
        var fields = Metadata()
        for (name, value) in (remote.carriesMetadata ? metadata : []) + extra { fields.add(name, value) }
        let call = Call(remote, self)
        guard isUsable,
            let local = server.makeCall(
                path, metadata: fields, peer: "this process", eventLoop: eventLoop, timeout: nil, receiver: call)
        else {
            return tell { remote.observer.finished(.unprocessed(EtcdError(.unavailable, "the member has stopped"))) }
        }
        call.local = local
        calls[ObjectIdentifier(remote)] = call
        local.begin()
    }

    func send(_ message: [UInt8], on call: RemoteCall, isLast: Bool) {
        isAsking = true
        guard let local = calls[ObjectIdentifier(call)]?.local else { return }
        local.send(message)
        if isLast { local.halfClose() }
    }

    func cancel(_ call: RemoteCall) {
        /// HTTP/2's code for a call that its client does not need any more.
        let cancel: UInt32 = 8
        calls.removeValue(forKey: ObjectIdentifier(call))?.end().cancel(.reset(code: cancel))
    }

    func pause(_ call: RemoteCall) { calls[ObjectIdentifier(call)]?.isPaused = true }
    func resume(_ call: RemoteCall) { calls[ObjectIdentifier(call)]?.resume() }

    func flush() {
        isAsking = false
        while !untold.isEmpty, !isAsking {
            let told = untold
            untold = []
            for body in told { body() }
        }
    }

    /// The member has stopped.
    func close() {
        isUsable = false
        let open = calls
        calls = [:]
        for call in open.values { call.lose() }
    }

    private func tell(_ body: @escaping () -> Void) {
        if isAsking || !untold.isEmpty { untold.append(body) } else { body() }
    }

    /// One call, as the member sees its client.
    private final class Call: LocalCallReceiver {
        private let remote: RemoteCall
        private weak var connection: InProcessConnection?
        var local: LocalCall?
        var isPaused = false
        private var held: [[UInt8]] = []
        private(set) var pendingBytes = 0
        private var outcome: CallOutcome?
        private var isOver = false

        init(_ remote: RemoteCall, _ connection: InProcessConnection) {
            self.remote = remote
            self.connection = connection
        }

        func callAnswered(_ metadata: Metadata) {}
        func callReads() {}

        func callReplied(_ parts: [[UInt8]]) {
            let message = parts.count == 1 ? parts[0] : Array(parts.joined())
            pendingBytes += message.count
            held.append(message)
            connection?.tell { self.deliver() }
        }

        func callFinished(_ status: Status, trailers: Metadata) {
            let error = EtcdError(RPCCode(rawValue: status.code.rawValue) ?? .unknown, status.message)
            outcome = status.code == .ok ? .succeeded : .failed(error)
            connection?.tell { self.deliver() }
        }

        func resume() {
            isPaused = false
            deliver()
            local?.drained()
        }

        private func deliver() {
            while !isPaused, !isOver, !held.isEmpty {
                let message = held.removeFirst()
                pendingBytes -= message.count
                remote.observer.received(message)
            }
            guard !isPaused, !isOver, let outcome else { return }
            isOver = true
            connection?.calls[ObjectIdentifier(remote)] = nil
            remote.observer.finished(outcome)
        }

        /// Stops delivering events to the client.
        func end() -> LocalCall? {
            isOver = true
            return local
        }

        func lose() {
            guard !isOver else { return }
            isOver = true
            local?.cancel(.connectionClosed)
            remote.observer.finished(.failed(EtcdError(.unavailable, "the member has stopped")))
        }
    }
}

extension LocalCall? {
    fileprivate func cancel(_ reason: CancelReason) { self?.cancel(reason) }
}
