import EtcdBudget
import EtcdMembership
import EtcdRPC
import EtcdSockets
import NIOCore

/// The connections to one URL for requests other than Raft's traffic. Confined to the event loop.
///
/// Each carries one request at a time, since Go's server would answer pipelined ones one after the other, and is kept for the next.
/// Their number follows the demand. As in Go, a request takes the first that is free, old or new, so none waits for a slow handshake in vain.
final class RequestPool: @unchecked Sendable {
    /// How many connections are begun in one interval. A near member answers a burst on the first few before many more exist, and the
    /// handshakes for a distant one leave the event loop time for heartbeats.
    private static let dialsPerInterval = 8
    private static let dialInterval = TimeAmount.milliseconds(10)

    private struct Waiting {
        var question: RequestConnection.Question
        var expiry: NIODeadline
        var completion: RequestConnection.Completion
    }

    private let url: ServiceURL
    private let dialer: Dialer
    private let limit: Int
    private let policy: LoadPolicy
    private var connections: [ObjectIdentifier: RequestConnection] = [:]
    private let descriptors = DescriptorLoan(reserve: DescriptorBudget.reservedForRequests)
    /// The one that was used last comes last and is taken first, so that those which are too many time out.
    private var idle: [RequestConnection] = []
    /// A queue for each path, none of them empty. They take turns, so that no crowd of other requests holds up a renewal.
    private var waiting: [CircularBuffer<Waiting>] = []
    private var connecting = 0
    private var dials = 0
    private var interval: Scheduled<Void>?

    /// - Parameter limit: the maximum number of connections. Further requests wait, each for as long as its timeout.
    init(_ url: ServiceURL, dialer: Dialer, limit: Int, _ policy: LoadPolicy) {
        self.url = url
        self.dialer = dialer
        self.limit = limit
        self.policy = policy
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
        while !waiting.isEmpty, let connection = idle.popLast() {
            guard connection.isConnected else {
                forget(connection)
                continue
            }
            let (next, previous) = (takeNext(), connection.lastSentAt)
            connection.ask(next.question, at: url) { [self] result in
                if connection.isConnected { idle.append(connection) } else { forget(connection) }
                // What has ended this one may have silently ended those that were idle for longer, and the retry must not take them.
                if case .failure = result { for other in idle where other.lastSentAt <= previous { other.close() } }
                next.completion(result)
                send()
            }
        }
        while lacksConnections, dials < Self.dialsPerInterval {
            let hasRoom = connections.count < limit && descriptors.resize(to: connections.count + 1)
            if !hasRoom, policy.applies(.fileDescriptors) { return }
            dial()
        }
    }

    private var lacksConnections: Bool { waiting.reduce(0) { $0 + $1.count } > connecting }

    private func takeNext() -> Waiting {
        var queue = waiting.removeFirst()
        let next = queue.removeFirst()
        if !queue.isEmpty { waiting.append(queue) }
        return next
    }

    private func dial() {
        connecting += 1
        dials += 1
        if interval == nil {
            interval = dialer.loop.scheduleTask(in: Self.dialInterval) { [self] in
                (dials, interval) = (0, nil)
                send()
            }
        }
        let connection = RequestConnection(dialer: dialer)
        connections[ObjectIdentifier(connection)] = connection
        connection.connect(to: url) { [self] error in
            connecting -= 1
            if let error {
                forget(connection)
                if lacksConnections { takeNext().completion(.failure(error)) }
            } else {
                idle.append(connection)
            }
            send()
        }
    }

    private func forget(_ connection: RequestConnection) {
        connections[ObjectIdentifier(connection)] = nil
        descriptors.resize(to: connections.count)
    }

    func tick(_ now: NIODeadline) {
        for connection in idle {
            connection.closeIfIdle(now)
            if !connection.isConnected { forget(connection) }
        }
        idle.removeAll { !$0.isConnected }
        fail(with: .timedOut) { $0.expiry <= now && !($0.question.awaitsConnection && connecting > 0) }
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
