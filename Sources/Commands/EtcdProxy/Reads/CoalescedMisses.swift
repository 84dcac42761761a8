/// Lets the cache's misses for a large response share one fetch at a time. It does no I/O.
///
/// Each for itself, they would fill a thin link so that none arrives in time to be cached. A reader that comes during a fetch may have
/// written since that began, so it waits for the cache or for the next one.
struct CoalescedMisses<Reader> {
    /// Smaller responses fit one frame, and waiting would cost more than it saves.
    static var largeBytes: Int { 16 << 10 }

    /// The requests whose last response was large.
    private var large: Set<[UInt8]> = []
    /// By request, the readers that came since its fetch began.
    private var waiting: [[UInt8]: [Int: Reader]] = [:]
    private var lastTicket = 0

    func isLarge(_ request: [UInt8]) -> Bool { large.contains(request) }

    mutating func note(bytes: Int, of request: [UInt8]) {
        guard bytes > Self.largeBytes else { return _ = large.remove(request) }
        if large.count >= ResponseCache.Limit.answers { large = [] }
        large.insert(request)
    }

    /// Returns a ticket if `reader` waits for a fetch, and nil if its owner is to begin one.
    mutating func add(_ reader: Reader, for request: [UInt8]) -> Int? {
        guard waiting[request] != nil else {
            waiting[request] = [:]
            return nil
        }
        lastTicket += 1
        waiting[request]?[lastTicket] = reader
        return lastTicket
    }

    mutating func cancel(_ ticket: Int, for request: [UInt8]) { waiting[request]?[ticket] = nil }

    /// The fetch has ended. Returns the readers that came meanwhile and that `serve` did not satisfy; they share the next fetch.
    mutating func finish(_ request: [UInt8], serve: (Reader) -> Bool) -> [Reader] {
        let rest = (waiting[request] ?? [:]).sorted { $0.key < $1.key }.map(\.value).filter { !serve($0) }
        waiting[request] = rest.isEmpty ? nil : [:]
        return rest
    }
}
