/// Picks the connection for a new upstream stream. It does no I/O.
///
/// A server limits the streams per connection, and closes a connection on which too many are reset. Either would hit
/// every client on it, so a connection near a limit gets no new streams.
struct StreamSlots {
    enum Limit {
        /// Streams per connection: below the 100 that RFC 9113 asks of servers and haproxy allows. nginx allows 128.
        static let streams = 96
        /// What the client's probes need of a server's limit.
        static let probes = 4
        /// Resets per second after which a connection gets no new streams: half of what our members tolerate.
        static let resets = 500
        /// Connections, each costing one descriptor per member. At this limit, the least loaded takes further streams.
        static let connections = 128
        /// How long an idle connection is kept.
        static let idleSeconds = 60
    }

    private struct Connection {
        var streams = 0
        var resets = 0
        var idleSeconds = 0

        var isCalm: Bool { resets < Limit.resets }
    }

    private var connections: [Connection] = []

    /// The connection that a new stream should have. The first ones are preferred, so that the last ones fall idle.
    mutating func next() -> Int {
        let number = connections.firstIndex { $0.streams < Limit.streams && $0.isCalm } ?? another()
        connections[number].idleSeconds = 0
        return number
    }

    /// Returns the connection for a new stream: `wanted`, unless that is not ready while another's servers allow one more. Connecting
    /// takes round trips and a name server, which may be down.
    /// - Parameter allowed: how many streams a connection's servers allow; 0 unless it is ready.
    mutating func take(_ wanted: Int, allowed: (Int) -> Int) -> Int {
        var number = wanted
        if allowed(wanted) == 0 {
            let ready = connections.indices.filter {
                connections[$0].isCalm && connections[$0].streams + Limit.probes < allowed($0)
            }
            number = ready.min { connections[$0].streams < connections[$1].streams } ?? wanted
        }
        connections[number].streams += 1
        connections[number].idleSeconds = 0
        return number
    }

    private mutating func another() -> Int {
        guard connections.count >= Limit.connections else {
            connections.append(Connection())
            return connections.count - 1
        }
        func load(_ number: Int) -> (Int, Int) { (connections[number].isCalm ? 0 : 1, connections[number].streams) }
        return connections.indices.min { load($0) < load($1) } ?? 0
    }

    /// A stream on connection `number` has ended.
    mutating func release(_ number: Int, wasReset: Bool) {
        connections[number].streams -= 1
        if wasReset { connections[number].resets += 1 }
    }

    /// Called once a second. Returns the connections to close; the first one stays.
    mutating func tick() -> [Int] {
        var unused: [Int] = []
        for number in connections.indices {
            connections[number].resets = 0
            guard number > 0, connections[number].streams == 0 else { continue }
            connections[number].idleSeconds += 1
            if connections[number].idleSeconds == Limit.idleSeconds { unused.append(number) }
        }
        return unused
    }
}
