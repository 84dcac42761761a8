import CEtcdShims
import EtcdSockets
import Glibc

/// An epoll loop on one thread, which relays bytes between endpoints and the clients that it has accepted.
final class Relay {
    private let listener: Int32
    private let endpoints: EndpointTable
    private let events: Int32
    private let results: LookupResults
    private var lookups = 0
    private var connections: [RelayedConnection?] = []
    /// Free slots in `connections`, and slots that become free after the current batch of events.
    private var free: [Int] = []
    private var released: [Int] = []
    /// Connections that yielded with work left.
    private var unfinished: Set<Int> = []
    /// Connections that are still connecting to an endpoint.
    private var connecting: Set<Int> = []
    /// When accepting resumes, after the process ran out of descriptors.
    private var pausedUntil: Int64?
    private let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: RelayedConnection.chunkSize, alignment: 64)

    /// The epoll data of the listener and of `results`. Other events carry a connection's slot and one bit for the socket.
    private static let listenerMark = UInt64.max
    private static let resultsMark = UInt64.max - 1
    private static let pauseMilliseconds: Int64 = 100
    /// How long an address has to itself before the next is tried beside it, as in Go (Happy Eyeballs).
    private static let headStartMilliseconds: Int64 = 300

    /// - Returns: nil if no epoll instance can be created.
    init?(_ listener: Int32, _ endpoints: EndpointTable) {
        guard let results = LookupResults() else { return nil }
        self.results = results
        self.listener = listener
        self.endpoints = endpoints
        events = epoll_create1(Int32(EPOLL_CLOEXEC))
        guard events >= 0 else { return nil }
        // One thread wakes up for a new connection, not all.
        watch(listener, EPOLLIN.rawValue | EPOLLEXCLUSIVE.rawValue, Self.listenerMark)
        watch(results.descriptor, EPOLLIN.rawValue, Self.resultsMark)
    }

    deinit {
        buffer.deallocate()
        close(events)
    }

    private func watch(_ descriptor: Int32, _ kinds: UInt32, _ mark: UInt64) {
        var event = epoll_event(events: kinds, data: epoll_data_t(u64: mark))
        epoll_ctl(events, EPOLL_CTL_ADD, descriptor, &event)
    }

    func run() -> Never {
        var arrived = [epoll_event](repeating: epoll_event(), count: 256)
        while true {
            let isTimed = !connecting.isEmpty || pausedUntil != nil
            let timeout = !unfinished.isEmpty ? 0 : isTimed ? Int32(Self.pauseMilliseconds) : -1
            let count = epoll_wait(events, &arrived, Int32(arrived.count), timeout)
            for event in arrived.prefix(Int(max(0, count))) {
                switch event.data.u64 {
                case Self.listenerMark: accept()
                case Self.resultsMark: for result in results.take() { take(result) }
                default: take(event)
                }
            }
            let goingOn = unfinished
            unfinished.removeAll(keepingCapacity: true)
            for index in goingOn { move(index) }
            if isTimed { lookAtClock() }
            free += released
            released.removeAll(keepingCapacity: true)
        }
    }

    private func take(_ event: epoll_event) {
        let (index, isServer) = (Int(event.data.u64 >> 1), event.data.u64 & 1 == 1)
        guard let connection = connections[index] else { return }
        if isServer { connection.server.note(event.events) } else { connection.client.note(event.events) }
        if connection.attempt == nil {
            move(index)
        } else if isServer {
            finishAttempt(index, connection)
        }
    }

    private func move(_ index: Int) {
        guard let connection = connections[index] else { return }
        switch connection.move(buffer) {
        case .waits: break
        case .goesOn: unfinished.insert(index)
        case .isOver: end(index, connection)
        }
    }

    private func end(_ index: Int, _ connection: RelayedConnection) {
        connection.close()
        connections[index] = nil
        connecting.remove(index)
        released.append(index)
    }

    // MARK: New connections

    private func accept() {
        let descriptor = accept_connection(listener)
        guard descriptor >= 0 else {
            // Otherwise epoll would keep reporting the pending connection.
            if errno == EMFILE || errno == ENFILE || errno == ENOMEM || errno == ENOBUFS {
                epoll_ctl(events, EPOLL_CTL_DEL, listener, nil)
                pausedUntil = Self.now() + Self.pauseMilliseconds
            }
            return
        }
        Self.prepare(descriptor)
        let connection = RelayedConnection(client: descriptor)
        let index: Int
        if let slot = free.popLast() {
            index = slot
            connections[index] = connection
        } else {
            index = connections.count
            connections.append(connection)
        }
        tryNextEndpoint(index, connection, after: [])
    }

    /// Disables Nagle's algorithm, and enables TCP keepalive to detect dead hosts.
    private static func prepare(_ descriptor: Int32) {
        var on: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &on, socklen_t(MemoryLayout<Int32>.size))
        setsockopt(descriptor, SOL_SOCKET, SO_KEEPALIVE, &on, socklen_t(MemoryLayout<Int32>.size))
        for (option, value) in TCPKeepalive.options() {
            var value = value
            setsockopt(descriptor, Int32(IPPROTO_TCP), option, &value, socklen_t(MemoryLayout<Int32>.size))
        }
    }

    private func tryNextEndpoint(_ index: Int, _ connection: RelayedConnection, after tried: [Int]) {
        guard let endpoint = endpoints.next(after: tried) else { return end(index, connection) }
        let addresses = endpoints.literals[endpoint]
        connection.attempt = .init(
            endpoint: endpoint, tried: tried + [endpoint], addresses: addresses[...],
            deadline: Self.now() + EndpointTable.lastConnectTimeoutMilliseconds)
        guard addresses.isEmpty else { return tryNextAddress(index, connection) }
        lookups += 1
        connection.attempt?.lookup = lookups
        connecting.insert(index)
        endpoints.resolve(endpoint) { [results, lookups] in
            results.add(.init(slot: index, lookup: lookups, addresses: $0))
        }
    }

    private func take(_ result: LookupResults.Result) {
        // The attempt may have timed out, and the slot may be another's.
        guard let connection = connections[result.slot], connection.attempt?.lookup == result.lookup else { return }
        connection.attempt?.lookup = nil
        connection.attempt?.addresses = result.addresses[...]
        tryNextAddress(result.slot, connection)
    }

    /// - Parameter reason: why the previous address failed.
    private func tryNextAddress(
        _ index: Int, _ connection: RelayedConnection, _ reason: String = "the host name resolves to no address"
    ) {
        guard var attempt = connection.attempt else { return }
        var reason = reason
        while let address = attempt.addresses.popFirst() {
            let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
            let descriptor = socket(address.family, kind, 0)
            // Running out of descriptors is not the endpoint's fault.
            guard descriptor >= 0 else { return attempt.racing.isEmpty ? end(index, connection) : () }
            Self.prepare(descriptor)
            if address.call({ connect(descriptor, $0, $1) }) == 0 || errno == EINPROGRESS {
                attempt.deadline = Self.now() + endpoints.connectTimeout(attempt.tried)
                attempt.nextAt = Self.now() + Self.headStartMilliseconds
                attempt.racing.append(descriptor)
                connection.attempt = attempt
                connecting.insert(index)
                watch(descriptor, Self.kinds, UInt64(index) << 1 | 1)
                return
            }
            reason = Self.text(errno)
            close(descriptor)
        }
        guard attempt.racing.isEmpty else { return connection.attempt = attempt }
        endpoints.failed(attempt.endpoint, reason)
        tryNextEndpoint(index, connection, after: attempt.tried)
    }

    /// Edge-triggered, so that a socket is registered only once.
    private static let kinds = EPOLLIN.rawValue | EPOLLOUT.rawValue | EPOLLRDHUP.rawValue | EPOLLET.rawValue

    /// An event does not say which of the sockets has ended its handshake.
    private func finishAttempt(_ index: Int, _ connection: RelayedConnection) {
        guard let attempt = connection.attempt else { return }
        var failure: Int32?
        for descriptor in attempt.racing {
            var state = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
            guard poll(&state, 1, 0) > 0 else { continue }
            var code: Int32 = 0
            var size = socklen_t(MemoryLayout<Int32>.size)
            getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &size)
            connection.attempt?.racing.removeAll { $0 == descriptor }
            guard code != 0 else { return connected(index, connection, by: descriptor) }
            close(descriptor)
            failure = code
        }
        if let failure { tryNextAddress(index, connection, Self.text(failure)) }
    }

    private func connected(_ index: Int, _ connection: RelayedConnection, by descriptor: Int32) {
        guard let attempt = connection.attempt.take() else { return }
        for other in attempt.racing { close(other) }
        endpoints.answered(attempt.endpoint)
        connecting.remove(index)
        connection.server.descriptor = descriptor
        connection.client.canRead = true
        watch(connection.client.descriptor, Self.kinds, UInt64(index) << 1)
        move(index)
    }

    private func lookAtClock() {
        let now = Self.now()
        if let until = pausedUntil, now >= until {
            pausedUntil = nil
            watch(listener, EPOLLIN.rawValue | EPOLLEXCLUSIVE.rawValue, Self.listenerMark)
        }
        for index in connecting {
            guard let connection = connections[index], let attempt = connection.attempt else { continue }
            if !attempt.addresses.isEmpty, now >= attempt.nextAt {
                tryNextAddress(index, connection)
            } else if now >= attempt.deadline {
                for descriptor in attempt.racing { close(descriptor) }
                connection.attempt?.racing = []
                tryNextAddress(index, connection, "i/o timeout")
            }
        }
    }

    private static func text(_ code: Int32) -> String { String(cString: strerror(code)).lowercased() }

    private static func now() -> Int64 {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return Int64(time.tv_sec) * 1_000 + Int64(time.tv_nsec) / 1_000_000
    }
}
