/// Queues one client's calls to the members. It does no I/O.
///
/// A client with many concurrent calls delays only itself.
struct CallQueue<Call> {
    /// The limit of calls in flight: enough to fill the members' batches.
    static var callLimit: Int { 512 }
    /// The limit of bytes in flight or queued: 170 requests of the maximum size.
    static var byteLimit: Int { 256 << 20 }
    /// A call's approximate memory besides its request.
    static var overhead: Int { 512 }

    /// What to do with a new call.
    enum Verdict {
        case begin
        case wait
        case refuse
    }

    private var underWay = 0
    private var bytes = 0
    /// The queue, as two stacks: the next call is the last of `older`, and `newer` follows `older`.
    private var older: [Call] = []
    private var newer: [Call] = []

    var hasWaiting: Bool { !older.isEmpty || !newer.isEmpty }

    /// Adds a call with a request of `size` bytes. Any size is accepted from a client that has no other call.
    mutating func add(_ call: Call, size: Int) -> Verdict {
        guard bytes == 0 || bytes + size + Self.overhead <= Self.byteLimit else { return .refuse }
        bytes += size + Self.overhead
        guard underWay < Self.callLimit, !hasWaiting else {
            newer.append(call)
            return .wait
        }
        underWay += 1
        return .begin
    }

    /// A call in flight has finished.
    mutating func ended(size: Int) {
        underWay -= 1
        bytes -= size + Self.overhead
    }

    /// Dequeues a call, if one may start now.
    mutating func next() -> Call? {
        guard underWay < Self.callLimit, hasWaiting else { return nil }
        if older.isEmpty {
            older = newer.reversed()
            newer = []
        }
        underWay += 1
        return older.popLast()
    }
}
