import EtcdInvariants

/// A budget of bytes, and a fair queue of those who wait for it.
///
/// A claim is granted whole or not at all, so that nobody holds a part and waits for the rest. It need not fit into what is
/// left: so a large claim is never starved by smaller ones, and the limit is exceeded by one claim at most.
///
/// A connection gets more only while it holds less than is free. So one connection gets half of the budget, and a few that ask for
/// ever more still leave room for others.
///
/// Users take turns, and so do the connections of a user. The claims of one connection and user are granted in order.
package struct ByteBudget: Sendable {
    /// Names a claim that waits.
    package typealias Ticket = UInt64

    private struct Lane {
        let connection: UInt64
        /// By rising tickets. Cancelled ones have no bytes, and stay a while so that a crowd can leave quickly. The first is never one.
        var claims: ArraySlice<(ticket: Ticket, bytes: Int?)>
        var cancelled = 0

        var firstBytes: Int { claims.first?.bytes ?? 0 }

        /// Where the claim `ticket` waits.
        func index(of ticket: Ticket) -> Int? {
            var (low, high) = (claims.startIndex, claims.endIndex)
            while low < high {
                let middle = (low + high) / 2
                if claims[middle].ticket < ticket { low = middle + 1 } else { high = middle }
            }
            return low < claims.endIndex && claims[low].ticket == ticket && claims[low].bytes != nil ? low : nil
        }

        mutating func remove(at index: Int) {
            claims[index].bytes = nil
            cancelled += 1
            while let first = claims.first, first.bytes == nil {
                claims.removeFirst()
                cancelled -= 1
            }
            if cancelled > claims.count / 2 { (claims, cancelled) = (claims.filter { $0.bytes != nil }[...], 0) }
        }
    }

    package let limit: Int
    package private(set) var used = 0
    /// How many claims wait.
    package private(set) var waiting = 0
    private var held: [UInt64: Int] = [:]
    /// The users who wait, and the lanes of each, in the order of their turns.
    private var users: [UInt64] = []
    private var lanes: [UInt64: [Lane]] = [:]
    private var lastTicket: Ticket = 0

    package init(limit: Int) { self.limit = limit }

    package var free: Int { limit - used }

    package func held(by connection: UInt64) -> Int { held[connection] ?? 0 }

    /// Whether a claim of `connection` would be granted now. If so, nobody who waits could have it instead.
    package func hasRoom(for connection: UInt64) -> Bool { held(by: connection) < free }

    private mutating func change(_ bytes: Int, for connection: UInt64) {
        let after = held(by: connection) + bytes
        held[connection] = after > 0 ? after : nil
        used += bytes
    }

    /// Grants `bytes` if there is room.
    package mutating func take(_ bytes: Int, for connection: UInt64) -> Bool {
        guard hasRoom(for: connection) else { return false }
        add(bytes, for: connection)
        return true
    }

    /// Counts bytes that are in memory already, whether there is room or not.
    package mutating func add(_ bytes: Int, for connection: UInt64) {
        if bytes > 0 { change(bytes, for: connection) }
    }

    /// Queues a claim that ``take(_:for:)`` has just declined.
    package mutating func enqueue(_ bytes: Int, for connection: UInt64, user: UInt64) -> Ticket {
        invariant(!hasRoom(for: connection), "a claim waits only if there is no room for it")
        lastTicket += 1
        waiting += 1
        if lanes[user] == nil { users.append(user) }
        if let index = lanes[user]?.lastIndex(where: { $0.connection == connection }) {
            lanes[user]?[index].claims.append((lastTicket, bytes))
        } else {
            lanes[user, default: []].append(Lane(connection: connection, claims: [(lastTicket, bytes)]))
        }
        return lastTicket
    }

    /// Takes a claim out of the queue. False if it has been granted.
    package mutating func cancel(_ ticket: Ticket, of connection: UInt64, user: UInt64) -> Bool {
        guard let lane = lanes[user]?.firstIndex(where: { $0.connection == connection && $0.index(of: ticket) != nil }),
            let index = lanes[user]?[lane].index(of: ticket)
        else { return false }
        waiting -= 1
        lanes[user]?[lane].remove(at: index)
        if lanes[user]?[lane].claims.isEmpty == true { lanes[user]?.remove(at: lane) }
        if lanes[user]?.isEmpty == true {
            lanes[user] = nil
            users.removeAll { $0 == user }
        }
        return true
    }

    /// Gives `bytes` back. Returns the claims that are granted now, in the order of their turns.
    package mutating func release(_ bytes: Int, of connection: UInt64) -> [Ticket] {
        invariant(bytes >= 0 && bytes <= held(by: connection), "a connection gives back no more than it holds")
        change(-bytes, for: connection)
        var granted: [Ticket] = []
        while waiting > 0, free > 0, let ticket = grantNext() { granted.append(ticket) }
        return granted
    }

    private mutating func grantNext() -> Ticket? {
        for turn in users.indices {
            let user = users[turn]
            guard
                let index = lanes[user]?.firstIndex(where: { hasRoom(for: $0.connection) }),
                var lane = lanes[user]?.remove(at: index)
            else { continue }
            let claim = (ticket: lane.claims[lane.claims.startIndex].ticket, bytes: lane.firstBytes)
            lane.remove(at: lane.claims.startIndex)
            if !lane.claims.isEmpty { lanes[user]?.append(lane) }
            users.remove(at: turn)
            if lanes[user]?.isEmpty == true { lanes[user] = nil } else { users.append(user) }
            waiting -= 1
            add(claim.bytes, for: lane.connection)
            return claim.ticket
        }
        return nil
    }
}
