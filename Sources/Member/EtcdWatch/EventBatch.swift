import EtcdWireFormat

/// The events that are sent together, each encoded once, and the list of those that each watcher gets.
struct EventBatch {
    /// An event of the batch and its encodings, each made when the first watcher wants it.
    private struct Event {
        var change: WatchChange
        /// Nil until it was looked for.
        var previous: [UInt8]??
        /// The length of the previous pair, if that is left on the disk for now.
        var coldCount: Int?
        var plain: [UInt8]?
        var withPrevious: [UInt8]?
    }

    /// A link of the list of one watcher's events.
    private struct Cell {
        var event: Int32
        var next: Int32
    }

    private var events: [Event] = []
    private var cells: ContiguousArray<Cell> = []
    /// The watchers with events in the batch, in the order in which they got their first.
    private(set) var touched: [Int32] = []
    /// The bytes of key-value pairs in the batch.
    private(set) var byteCount = 0
    /// The bytes of the previous pairs that were read for it. Beside a tombstone they are nearly all of an event.
    private(set) var previousBytes = 0
    /// The last bodies assembled from several events, without and with previous pairs. Other watchers often want them, too.
    private var lastPlain: (events: [Int32], bytes: [UInt8])?
    private var lastWithPrevious: (events: [Int32], bytes: [UInt8])?
    private var hasColdEvents = false
    private var cold: [[Int32]: ColdEvents] = [:]
    /// By whether they have previous pairs, and by their events.
    private var fragments: [Bool: [[Int32]: [UInt8]]] = [:]
    private var scratch: [Int32] = []

    /// Adds an event to the batch and returns its number.
    mutating func append(_ change: WatchChange) -> Int32 {
        events.append(Event(change: change))
        byteCount += change.encodedKeyValue.count
        return Int32(events.count - 1)
    }

    /// Adds `event` to what the watcher in `slot` gets.
    mutating func add(_ event: Int32, to slot: Int32, in table: inout WatcherTable) {
        let cell = Int32(cells.count)
        cells.append(Cell(event: event, next: -1))
        let last = table[slot].lastCell
        if last >= 0 {
            cells[Int(last)].next = cell
        } else {
            table[slot].firstCell = cell
            touched.append(slot)
        }
        table[slot].lastCell = cell
    }

    /// The revision of the first event of a watcher that has one.
    func firstRevision(of slot: Int32, in table: WatcherTable) -> Int64 {
        events[Int(cells[Int(table[slot].firstCell)].event)].change.revision
    }

    /// The events of a watcher that has some, as fields of a `WatchResponse`; the same array for each watcher of the
    /// same events.
    mutating func body(
        of slot: Int32, in table: WatcherTable, history: any WatchHistory
    ) -> (bytes: [UInt8], eventCount: Int) {
        let withPrevious = table[slot].traits.contains(.previousKeyValue)
        let first = cells[Int(table[slot].firstCell)]
        if first.next < 0 {
            return (encoded(first.event, withPrevious: withPrevious, history: history), 1)
        }
        collectEvents(of: slot, in: table)
        if let last = withPrevious ? lastWithPrevious : lastPlain, last.events == scratch {
            return (last.bytes, scratch.count)
        }
        let bytes = assemble(withPrevious: withPrevious, history: history)
        if withPrevious { lastWithPrevious = (scratch, bytes) } else { lastPlain = (scratch, bytes) }
        return (bytes, scratch.count)
    }

    /// Whether the watcher's events are sure to take less than `limit` bytes, or are a single one, which is never split.
    func isWhole(for slot: Int32, in table: WatcherTable, below limit: Int) -> Bool {
        if table[slot].firstCell == table[slot].lastCell { return true }
        let previous = table[slot].traits.contains(.previousKeyValue) ? previousBytes : 0
        return byteCount + previous + events.count * Self.eventOverhead < limit
    }

    /// The maximum bytes that an event takes besides its key-value pairs.
    private static let eventOverhead = 16

    func change(at cell: Int32) -> WatchChange { events[Int(cells[Int(cell)].event)].change }

    /// Selects a watcher's events from `cell` on, as many as stay below `limit` bytes together, but at least one. Moves `cell` past
    /// them, to -1 after the last, and returns their number.
    mutating func selectFragment(from cell: inout Int32, withPrevious: Bool, limit: Int, history: any WatchHistory)
        -> Int
    {
        scratch.removeAll(keepingCapacity: true)
        var bytes = 0
        while cell >= 0 {
            let number = cells[Int(cell)].event
            if withPrevious { measurePrevious(of: number, in: history) }
            let event = events[Int(number)]
            let previous: Int? = withPrevious ? event.coldCount ?? event.previous??.count : nil
            let length =
                Self.length(of: event.change, previous: nil) + (previous.map { WireSize.alwaysBytes(3, $0) } ?? 0)
            bytes += WireSize.alwaysBytes(11, length)
            if bytes >= limit, !scratch.isEmpty { break }
            scratch.append(number)
            cell = cells[Int(cell)].next
        }
        return scratch.count
    }

    /// The same array for each watcher of the same events.
    mutating func selectedFragment(withPrevious: Bool, history: any WatchHistory) -> [UInt8] {
        if let shared = fragments[withPrevious]?[scratch] { return shared }
        let bytes = assemble(withPrevious: withPrevious, history: history)
        fragments[withPrevious, default: [:]][scratch] = bytes
        return bytes
    }

    /// Empties the batch and the watchers' lists of events.
    mutating func removeAll(in table: inout WatcherTable) {
        for slot in touched {
            table[slot].firstCell = -1
            table[slot].lastCell = -1
        }
        touched.removeAll(keepingCapacity: true)
        events.removeAll(keepingCapacity: true)
        cells.removeAll(keepingCapacity: true)
        (byteCount, previousBytes, hasColdEvents) = (0, 0, false)
        if !cold.isEmpty { cold = [:] }
        if !fragments.isEmpty { fragments = [:] }
        (lastPlain, lastWithPrevious) = (nil, nil)
    }

    private mutating func collectEvents(of slot: Int32, in table: WatcherTable) {
        scratch.removeAll(keepingCapacity: true)
        var cell = table[slot].firstCell
        while cell >= 0 {
            scratch.append(cells[Int(cell)].event)
            cell = cells[Int(cell)].next
        }
    }

    private mutating func encoded(_ event: Int32, withPrevious: Bool, history: any WatchHistory) -> [UInt8] {
        let index = Int(event)
        if withPrevious, let previous = previous(of: event, in: history) {
            let bytes = events[index].withPrevious ?? Self.encode(events[index].change, previous: previous)
            events[index].withPrevious = bytes
            return bytes
        }
        let bytes = events[index].plain ?? Self.encode(events[index].change, previous: nil)
        events[index].plain = bytes
        return bytes
    }

    /// Reads the pair that an event has replaced, or only its length if that would wait for the disk.
    mutating func measurePrevious(of event: Int32, in history: any WatchHistory) {
        let index = Int(event)
        guard case nil = events[index].previous, events[index].coldCount == nil else { return }
        guard !events[index].change.isCreate, let count = history.coldCount(before: events[index].change) else {
            previous(of: event, in: history)
            return
        }
        (events[index].coldCount, hasColdEvents) = (count, true)
        previousBytes += count
    }

    /// The watcher's events, if some need a pair that was left on the disk.
    mutating func coldEvents(of slot: Int32, in table: WatcherTable, history: any WatchHistory) -> ColdEvents? {
        guard hasColdEvents, table[slot].traits.contains(.previousKeyValue)
        else { return nil }
        collectEvents(of: slot, in: table)
        return selectedColdEvents(history: history)
    }

    mutating func selectedColdEvents(history: any WatchHistory) -> ColdEvents? {
        guard scratch.contains(where: { events[Int($0)].coldCount != nil }) else { return nil }
        if let shared = cold[scratch] { return shared }
        var bytes = 0
        let changes = scratch.map { number in
            let event = events[Int(number)]
            let previous: Int = event.coldCount ?? event.previous??.count ?? 0
            bytes += Self.eventOverhead + event.change.encodedKeyValue.count + previous
            return event.change
        }
        let made = ColdEvents(changes, bytes: bytes, history: history)
        cold[scratch] = made
        return made
    }

    /// The pair that an event has replaced, which is read from the store once.
    @discardableResult
    private mutating func previous(of event: Int32, in history: any WatchHistory) -> [UInt8]? {
        if let known = events[Int(event)].previous { return known }
        let change = events[Int(event)].change
        let found = change.isCreate ? nil : history.previous(of: change.key, before: change.revision)
        events[Int(event)].previous = .some(found)
        previousBytes += found?.count ?? 0
        return found
    }

    /// The events in `scratch`, written straight into one array: their values may be large.
    private mutating func assemble(withPrevious: Bool, history: any WatchHistory) -> [UInt8] {
        var length = 0
        for event in scratch {
            let previous = withPrevious ? previous(of: event, in: history) : nil
            length += WireSize.alwaysBytes(11, Self.length(of: events[Int(event)].change, previous: previous))
        }
        var writer = WireWriter(capacity: length)
        for event in scratch {
            let previous = withPrevious ? previous(of: event, in: history) : nil
            Self.write(events[Int(event)].change, previous: previous, to: &writer)
        }
        return writer.bytes
    }

    /// The encoded event of one change, with the previous key-value pair when that is wanted and still exists.
    static func encode(_ change: WatchChange, withPrevious: Bool, history: any WatchHistory) -> [UInt8] {
        let hasPrevious = withPrevious && !change.isCreate
        return encode(change, previous: hasPrevious ? history.previous(of: change.key, before: change.revision) : nil)
    }

    private static func encode(_ change: WatchChange, previous: [UInt8]?) -> [UInt8] {
        var writer = WireWriter(capacity: WireSize.alwaysBytes(11, length(of: change, previous: previous)))
        write(change, previous: previous, to: &writer)
        return writer.bytes
    }

    private static func length(of change: WatchChange, previous: [UInt8]?) -> Int {
        (change.isDelete ? 2 : 0) + WireSize.alwaysBytes(2, change.encodedKeyValue.count)
            + (previous.map { WireSize.alwaysBytes(3, $0.count) } ?? 0)
    }

    /// `events` (field 11) of a `WatchResponse` with an `mvccpb.Event {type = 1, kv = 2, prev_kv = 3}`.
    private static func write(_ change: WatchChange, previous: [UInt8]?, to writer: inout WireWriter) {
        writer.delimiter(11, length: length(of: change, previous: previous))
        if change.isDelete { writer.alwaysVarint(1, 1) }
        writer.alwaysBytes(2, change.encodedKeyValue)
        if let previous { writer.alwaysBytes(3, previous) }
    }
}
