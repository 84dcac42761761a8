import EtcdInvariants

/// A budget of bytes, and a fair queue of those who wait for it.
///
/// A claim is granted whole or not at all, so that nobody holds a part and waits for the rest. It need not fit into what is
/// left: so a large claim is never starved by smaller ones, and the ``ceiling`` is exceeded by one claim at most.
///
/// The upper half of the budget is only for connections that hold no more than a share, which shrinks with what is left. So
/// neither a few connections nor hundreds keep others out, however much they ask for and however long they keep it. The third
/// quarter is also for all *modest* claims, so that those pass the large ones of their own connection.
///
/// Enough connections fill any budget with one claim each. So those that hold a modest amount in all have a quarter to themselves,
/// beyond the limit if need be.
///
/// A crowd of slow connections would make all others wait. So what each holds within its share can be *parked*: it then counts
/// against a second, larger limit. Behind a proxy that crowd shares one connection, so what its *paused* streams hold is parked
/// whole, and is not held against its other streams.
///
/// Users take turns, and so do the connections of a user. The modest claims of one connection and user are granted in order,
/// and so are the others.
package struct ByteBudget: Sendable {
    /// Names a claim that waits.
    package typealias Ticket = UInt64

    private struct Lane {
        let connection: UInt64
        let isModest: Bool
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

    private struct Parked {
        var paused = 0
        /// Of the connection's other bytes.
        var slow = 0

        var bytes: Int { paused + slow }
    }

    /// How many shares the budget has.
    private static let shares = 128

    package let limit: Int
    private let largestModest: Int
    /// Without what is parked.
    package private(set) var used = 0
    private let parkingLimit: Int
    package private(set) var parkedBytes = 0
    private var parked: [UInt64: Parked] = [:]
    /// How many claims wait.
    package private(set) var waiting = 0
    private var held: [UInt64: Int] = [:]
    /// The sum of the holdings that are modest.
    private var heldModestly = 0
    /// The users who wait, and the lanes of each, in the order of their turns.
    private var users: [UInt64] = []
    private var lanes: [UInt64: [Lane]] = [:]
    private var lastTicket: Ticket = 0

    /// - Parameter modestPart: a modest claim is at most this part of the budget. Of the server's responses the default is 128 KiB:
    ///   most single keys, and no long list.
    package init(limit: Int, modestPart: Int = 4096, parkingLimit: Int = 0) {
        self.parkingLimit = parkingLimit
        self.limit = limit
        largestModest = limit / modestPart
    }

    /// The limit, and the reserve for modest holdings.
    package var ceiling: Int { limit + min(limit / 4, .max - limit) }

    /// Whether `connection` holds no more than the largest share, that of a budget which is half full.
    package func isWithinShare(_ connection: UInt64) -> Bool { unpaused(of: connection) <= limit / Self.shares }

    package func held(by connection: UInt64) -> Int { held[connection] ?? 0 }

    package func paused(of connection: UInt64) -> Int { parked[connection]?.paused ?? 0 }

    private func unpaused(of connection: UInt64) -> Int { held(by: connection) - paused(of: connection) }

    /// Whether a claim of `connection` would be granted now. If so, nobody who waits could have it instead.
    package func hasRoom(for connection: UInt64, bytes: Int = .max) -> Bool {
        if used < (isModest(bytes) ? limit / 4 * 3 : limit / 2) { return true }
        if used < limit, unpaused(of: connection) <= (limit - used) / (Self.shares / 2) { return true }
        return isModest(bytes) && hasReserve && isModest(held(by: connection) + bytes)
    }

    private var hasReserve: Bool { heldModestly < limit / 4 && used < ceiling }

    private mutating func change(_ bytes: Int, for connection: UInt64) {
        let before = held(by: connection)
        let after = before + bytes
        held[connection] = after > 0 ? after : nil
        heldModestly += (isModest(after) ? after : 0) - (isModest(before) ? before : 0)
        used += bytes
    }

    private func isModest(_ bytes: Int) -> Bool { bytes <= largestModest }

    /// Whether a claim of another connection waits; for nil, of any.
    package func isWanted(byOthersThan connection: UInt64?) -> Bool {
        lanes.values.contains { $0.contains { $0.connection != connection } }
    }

    /// Grants `bytes` if there is room.
    package mutating func take(_ bytes: Int, for connection: UInt64) -> Bool {
        guard hasRoom(for: connection, bytes: bytes) else { return false }
        add(bytes, for: connection)
        return true
    }

    /// Counts bytes that are in memory already, whether there is room or not.
    package mutating func add(_ bytes: Int, for connection: UInt64) {
        if bytes > 0 { change(bytes, for: connection) }
    }

    /// Queues a claim that ``take(_:for:)`` has just declined.
    package mutating func enqueue(_ bytes: Int, for connection: UInt64, user: UInt64) -> Ticket {
        invariant(!hasRoom(for: connection, bytes: bytes), "a claim waits only if there is no room for it")
        lastTicket += 1
        waiting += 1
        if lanes[user] == nil { users.append(user) }
        let isModest = isModest(bytes)
        if let index = lanes[user]?.lastIndex(where: { $0.connection == connection && $0.isModest == isModest }) {
            lanes[user]?[index].claims.append((lastTicket, bytes))
        } else {
            lanes[user, default: []].append(
                Lane(connection: connection, isModest: isModest, claims: [(lastTicket, bytes)]))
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
        if parkedBytes > 0, let before = parked[connection] { setParked(before, for: connection) }
        return grantWaiting()
    }

    /// `connection` is slow to give its bytes back, and `paused` of them are those of paused streams. The others are parked only to keep
    /// the last sixteenth of the budget free, so that memory grows no more than it must. Returns the claims that are granted now.
    ///
    /// Bytes stay parked until they are given back: the budget may have no room for all streams that resume together.
    package mutating func park(_ connection: UInt64, paused: Int = 0) -> [Ticket] {
        var next = parked[connection] ?? Parked()
        next.paused = max(next.paused, min(paused, next.paused + parkingLimit - parkedBytes))
        setParked(next, for: connection)
        next.slow = min(unpaused(of: connection), limit / Self.shares)
        if used > limit - limit / 16, parkedBytes - (parked[connection]?.slow ?? 0) + next.slow <= parkingLimit {
            setParked(next, for: connection)
        }
        return grantWaiting()
    }

    /// Parks as much of `wanted` as the connection holds.
    private mutating func setParked(_ wanted: Parked, for connection: UInt64) {
        let paused = min(wanted.paused, held(by: connection))
        let next = Parked(paused: paused, slow: min(wanted.slow, held(by: connection) - paused))
        let more = next.bytes - (parked[connection]?.bytes ?? 0)
        parked[connection] = next.bytes > 0 ? next : nil
        parkedBytes += more
        used -= more
        invariant(parkedBytes <= parkingLimit, "no more is parked than its limit")
    }

    private mutating func grantWaiting() -> [Ticket] {
        var granted: [Ticket] = []
        while waiting > 0, used < limit || hasReserve, let ticket = grantNext() { granted.append(ticket) }
        return granted
    }

    private mutating func grantNext() -> Ticket? {
        for turn in users.indices {
            let user = users[turn]
            guard
                let index = lanes[user]?.firstIndex(where: { hasRoom(for: $0.connection, bytes: $0.firstBytes) }),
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
