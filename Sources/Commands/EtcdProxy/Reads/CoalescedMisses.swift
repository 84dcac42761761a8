/// Lets the cache's misses for a large response share a fetch. It does no I/O.
///
/// Each for itself, they would fill a thin link so that none arrives in time to be cached.
struct CoalescedMisses<Reader> {
    /// Readers share a fetch only if they know of the same changes, so none waits for a response that is too old for it.
    struct Fetch: Hashable {
        var request: [UInt8]
        var floor: Int64
    }

    /// Smaller responses fit one frame.
    static var largeBytes: Int { 16 << 10 }

    /// The requests whose last response was large.
    private var large: Set<[UInt8]> = []
    private var readers: [Fetch: [Int: Reader]] = [:]
    private var lastTicket = 0

    func isLarge(_ request: [UInt8]) -> Bool { large.contains(request) }

    mutating func note(bytes: Int, of request: [UInt8]) {
        guard bytes > Self.largeBytes else { return _ = large.remove(request) }
        if large.count >= ResponseCache.Limit.answers { large = [] }
        large.insert(request)
    }

    /// The owner is to begin the fetch for its first reader.
    mutating func add(_ reader: Reader, to fetch: Fetch) -> (ticket: Int, isFirst: Bool) {
        lastTicket += 1
        readers[fetch, default: [:]][lastTicket] = reader
        return (lastTicket, readers[fetch]?.count == 1)
    }

    /// Returns whether that was the last reader, so that the fetch is to be cancelled.
    mutating func cancel(_ ticket: Int, of fetch: Fetch) -> Bool {
        guard readers[fetch]?.removeValue(forKey: ticket) != nil, readers[fetch]?.isEmpty == true else { return false }
        readers[fetch] = nil
        return true
    }

    mutating func finish(_ fetch: Fetch) -> [Reader] {
        (readers.removeValue(forKey: fetch) ?? [:]).sorted { $0.key < $1.key }.map(\.value)
    }
}
