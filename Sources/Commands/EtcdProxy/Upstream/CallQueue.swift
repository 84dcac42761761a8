/// The calls of one client on their way to the members. Decides only.
///
/// Who makes many calls at once waits behind its own, and nobody else does.
struct CallQueue<Call> {
    /// The calls that are at the members: enough to fill their batches.
    static var callLimit: Int { 512 }
    /// The bytes of all calls, those that wait included: 170 of the largest requests.
    static var byteLimit: Int { 256 << 20 }
    /// What a call takes besides its request, roughly.
    static var overhead: Int { 512 }

    /// What becomes of a new call.
    enum Verdict {
        case begin
        case wait
        case refuse
    }

    private var underWay = 0
    private var bytes = 0
    /// The calls that wait: the next is the last of `older`, and after those come the `newer` ones.
    private var older: [Call] = []
    private var newer: [Call] = []

    var hasWaiting: Bool { !older.isEmpty || !newer.isEmpty }

    /// Adds a call with a request of `size` bytes. Any size is taken from a client that has no other call.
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

    /// A call that had begun is over.
    mutating func ended(size: Int) {
        underWay -= 1
        bytes -= size + Self.overhead
    }

    /// A waiting call that begins now.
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
