import EtcdMembership
import NIOCore

/// The connections to one URL for requests other than Raft's traffic. Confined to the event loop.
///
/// Their number follows the demand: a request takes one that is free, or a new one. etcd takes each renewal by itself, and a TLS
/// handshake for each would overload it. So only a few are under way, and questions about leases are pipelined meanwhile.
final class RequestPool: @unchecked Sendable {
    /// How many connections are begun in one interval. A near member answers a burst on the first few before many more exist, and the
    /// handshakes for a distant one leave the event loop time for heartbeats.
    private static let dialsPerInterval = 8
    private static let dialInterval = TimeAmount.milliseconds(10)
    /// How many handshakes are under way with a member that may take pipelined requests.
    private static let handshakes = 8
    /// Pipelined requests wait for each other, so a connection gets one for each such part of the time that a new one takes.
    private static let handshakePerRequest = TimeAmount.milliseconds(5)

    private struct Waiting {
        var question: RequestConnection.Question
        var expiry: NIODeadline
        var completion: RequestConnection.Completion
    }

    private let url: ServiceURL
    private let dialer: Dialer
    private let limit: Int
    private var connections: [ObjectIdentifier: RequestConnection] = [:]
    /// The one that was used last comes last and is taken first, so that those which are too many time out.
    private var idle: [RequestConnection] = []
    /// A queue for each path, none of them empty. They take turns, so that no crowd of other requests holds up a renewal.
    private var waiting: [CircularBuffer<Waiting>] = []
    private var dials = 0
    private var connecting = 0
    /// How many requests a connection may have at once.
    private var depth = 1
    /// Nil until the member has responded. Ours take none, and unlike etcd and proxies they send no date.
    private var takesPipelined: Bool?
    private var interval: Scheduled<Void>?

    /// - Parameter limit: the maximum number of connections. Further requests wait, each for as long as its timeout.
    init(_ url: ServiceURL, dialer: Dialer, limit: Int) {
        self.url = url
        self.dialer = dialer
        self.limit = limit
    }

    var isEmpty: Bool { connections.isEmpty && waiting.isEmpty }

    func ask(_ question: RequestConnection.Question, completion: @escaping RequestConnection.Completion) {
        let request = Waiting(question: question, expiry: .now() + question.timeout, completion: completion)
        if let queue = waiting.firstIndex(where: { $0.first?.question.path == question.path }) {
            waiting[queue].append(request)
        } else {
            waiting.append([request])
        }
        send()
    }

    private func send() {
        while let (turn, connection) = nextTurn() {
            var queue = waiting.remove(at: turn)
            let next = queue.removeFirst()
            if !queue.isEmpty { waiting.append(queue) }
            connection.ask(next.question, at: url) { [self] result in
                if !connection.isConnected { forget(connection) } else if !connection.isBusy { idle.append(connection) }
                if case .success(let answer) = result { takesPipelined = answer.headers.contains(name: "date") }
                next.completion(result)
                send()
            }
        }
    }

    private func nextTurn() -> (Int, RequestConnection)? {
        guard !waiting.isEmpty else { return nil }
        if let connection = freeConnection() { return (0, connection) }
        guard takesPipelined == true, depth > 1 else { return nil }
        for (turn, queue) in waiting.enumerated() {
            guard let path = queue.first?.question.path, path.hasPrefix("/leases") else { continue }
            let fitting = connections.values.filter { $0.requestCount < depth && $0.path == path && $0.isConnected }
            if let connection = fitting.min(by: { $0.requestCount < $1.requestCount }) { return (turn, connection) }
        }
        return nil
    }

    private func freeConnection() -> RequestConnection? {
        while let connection = idle.popLast() {
            if connection.isConnected { return connection }
            forget(connection)
        }
        guard connections.count < limit, dials < Self.dialsPerInterval,
            connecting < Self.handshakes || takesPipelined == false
        else { return nil }
        connecting += 1
        dials += 1
        if interval == nil {
            interval = dialer.loop.scheduleTask(in: Self.dialInterval) { [self] in
                (dials, interval) = (0, nil)
                send()
            }
        }
        let connection = RequestConnection(dialer: dialer)
        connection.onDialEnd = { [self, start = NIODeadline.now()] isConnected in
            connecting -= 1
            guard isConnected else { return }
            depth = 1 + Int((NIODeadline.now() - start).nanoseconds / Self.handshakePerRequest.nanoseconds)
            send()
        }
        connections[ObjectIdentifier(connection)] = connection
        return connection
    }

    private func forget(_ connection: RequestConnection) { connections[ObjectIdentifier(connection)] = nil }

    func tick(_ now: NIODeadline) {
        for connection in idle {
            connection.closeIfIdle(now)
            if !connection.isConnected { forget(connection) }
        }
        idle.removeAll { !$0.isConnected }
        fail(with: .timedOut) { $0.expiry <= now }
    }

    func stop() {
        interval?.cancel()
        fail(with: .stopped) { _ in true }
        for connection in connections.values { connection.close() }
    }

    private func fail(with error: TransportError, where isOver: (Waiting) -> Bool) {
        let failed = waiting.joined().filter(isOver)
        guard !failed.isEmpty else { return }
        waiting = waiting.map { CircularBuffer(Array($0).filter { !isOver($0) }) }.filter { !$0.isEmpty }
        for request in failed { request.completion(.failure(error)) }
    }
}
