import EtcdRaftMessages

/// The network between members: for each direction of each pair a stream and, beside it, a pipeline.
///
/// A stream keeps the order of what it carries, as TCP does. What is under way when it breaks is lost unless the next connection
/// resumes it, and so is what is sent until then. The pipeline carries each message for itself: they overtake one another, get lost, and
/// what may come twice comes twice now and then.
final class SimulatedNetwork {
    /// The condition of one direction between two members.
    struct Condition {
        /// Nothing gets through; a stream holds what it has.
        var isBlocked = false
        /// The usual time under way, in microseconds.
        var latency: Int64
        /// One in this many messages is lost, which for a stream means that it breaks; 0 for none.
        var lossOneIn = 0
    }

    private struct Stream {
        /// Goes up when the connection breaks; what was sent before never arrives.
        var epoch = 0
        var lastArrival: Int64 = 0
        var isConnected = true
        var unconfirmed = UnconfirmedMessages(byteLimit: heldLimit / 2)
        var progress = StreamProgress(confirmedEvery: 5)
        /// What the reader asks for: its request may be older than the last messages that it has read.
        var asked = StreamPosition.unknown
        /// What waits for the partition to end, in order.
        var held: [Message] = []
        /// What waits for the pipeline.
        var unposted: [Message] = []
    }

    /// A partitioned stream holds this many messages; when there are more it breaks, as the transport's buffers do.
    private static let heldLimit = 64
    /// How long it takes to notice a broken connection and make another, in microseconds.
    private static let reconnection: ClosedRange<Int64> = 1_000...150_000
    /// Messages with more bytes of entries than this take the pipeline.
    private static let pipelineBytes = 1_024
    /// How long a message may wait to be repeated, in microseconds: less than many partitions last.
    private static let repeatedFor: Int64 = 2_000_000

    private let simulator: Simulator
    private var random: SimulationRandom
    private var conditions: [Condition] = []
    private var streams: [Stream] = []
    private var sessions: UInt64 = 0
    private let capacity: Int
    /// The others have opened no streams to this member, so it posts all that it sends.
    private let unreachableMember: Int?
    /// What carries all messages while conditions last.
    var lasting: LastingLinks?
    var takesRepeatedMessages = false
    /// Takes a message that arrived; returns whether there is anyone to take it.
    var deliver: (_ to: Int, _ message: Message) -> Bool = { _, _ in false }
    /// Told when a message to `to` was lost and the sender knows.
    var unreachable: (_ from: Int, _ to: Int) -> Void = { _, _ in }

    /// A network of at most `capacity` members.
    init(simulator: Simulator, capacity: Int, latency: Int64) {
        self.simulator = simulator
        self.capacity = capacity
        random = simulator.makeRandom()
        var dice = random
        unreachableMember = dice.one(in: 8) ? dice.below(3) : nil
        conditions = Array(repeating: Condition(latency: latency), count: capacity * capacity)
        streams = Array(repeating: Stream(), count: capacity * capacity)
        for link in streams.indices { connect(link / capacity, link % capacity) }
    }

    private func link(_ from: Int, _ to: Int) -> Int { from * capacity + to }

    /// The condition of the way from one member to another.
    subscript(from: Int, to: Int) -> Condition {
        get { conditions[link(from, to)] }
        set {
            let wasBlocked = conditions[link(from, to)].isBlocked
            conditions[link(from, to)] = newValue
            if wasBlocked && !newValue.isBlocked { release(from, to) }
        }
    }

    // MARK: Messages

    func send(_ message: Message, from: Int, to: Int) {
        if let chunks = lasting?.chunks(of: message) {
            if self[from, to].isBlocked { return lose(message, from, to) }
            for chunk in chunks {
                let arrival = lasting?.arrival(of: chunk, link: link(from, to), now: simulator.now, &random)
                simulator.at(arrival ?? 0) { [self] in hand(chunk, from, to) }
            }
            return
        }
        if from == unreachableMember { return queueForPost(message, from: from, to: to) }
        let bytes = message.entries.reduce(0) { $0 + $1.data.count }
        if bytes > Self.pipelineBytes || (message.type == .append && random.one(in: 10)) {
            post(message, from: from, to: to)
        } else {
            push(message, from: from, to: to)
        }
    }

    /// Messages wait for a connection, and are joined meanwhile.
    private func queueForPost(_ message: Message, from: Int, to: Int) {
        let link = link(from, to)
        if let last = streams[link].unposted.lastIndex(where: { $0.type == message.type }) {
            var room = Self.pipelineBytes
            if streams[link].unposted[last].isJoinable, streams[link].unposted[last].absorb(message, room: &room) {
                return simulator.recorder.note(.joined, from, message.type.rawValue)
            }
        }
        streams[link].unposted.append(message)
        simulator.after(2 * random.delay(around: conditions[link].latency)) { [self] in
            post(streams[link].unposted.removeFirst(), from: from, to: to)
        }
    }

    /// Over the stream.
    private func push(_ message: Message, from: Int, to: Int) {
        let link = link(from, to)
        let condition = conditions[link]
        if condition.lossOneIn > 0 && random.one(in: condition.lossOneIn) { breakStream(from, to) }
        guard streams[link].isConnected else { return lose(message, from, to) }
        streams[link].unconfirmed.add(message, bytes: 1, expiry: simulator.now + Self.repeatedFor)
        write(message, from: from, to: to)
    }

    private func write(_ message: Message, from: Int, to: Int) {
        let link = link(from, to)
        let arrival = max(streams[link].lastArrival, simulator.now + random.delay(around: conditions[link].latency))
        streams[link].lastArrival = arrival
        let epoch = streams[link].epoch
        simulator.at(arrival) { [self] in
            guard streams[link].epoch == epoch else { return lose(message, from, to, isNoticed: false) }
            guard !conditions[link].isBlocked && streams[link].held.isEmpty else { return hold(message, from, to) }
            read(message, from, to)
        }
    }

    private func read(_ message: Message, _ from: Int, _ to: Int) {
        let link = link(from, to)
        var messages = [message]
        if let position = streams[link].progress.admit(&messages, bytes: 1) {
            streams[link].unconfirmed.confirm(position)
        }
        if random.one(in: 2) { streams[link].asked = streams[link].progress.position }
        if messages.isEmpty { simulator.recorder.note(.repeatSkipped, to, UInt64(from)) }
        if !messages.isEmpty || takesRepeatedMessages { hand(message, from, to) }
    }

    private func hold(_ message: Message, _ from: Int, _ to: Int) {
        let link = link(from, to)
        streams[link].held.append(message)
        if streams[link].held.count > Self.heldLimit { breakStream(from, to) }
    }

    /// Lets go what a partition held back.
    private func release(_ from: Int, _ to: Int) {
        let link = link(from, to)
        // After a long silence the other side has often given the connection up.
        if random.one(in: 2) { return breakStream(from, to) }
        let (held, epoch) = (streams[link].held, streams[link].epoch)
        streams[link].held = []
        for message in held where streams[link].epoch == epoch { read(message, from, to) }
    }

    /// On its own.
    private func post(_ message: Message, from: Int, to: Int) {
        let link = link(from, to)
        let condition = conditions[link]
        let isLost = condition.lossOneIn > 0 && random.one(in: condition.lossOneIn)
        // A proposal that came twice would be two proposals; the transport sends each once.
        let copies = message.type != .propose && random.one(in: 50) ? 2 : 1
        for _ in 0..<copies {
            simulator.after(2 * random.delay(around: condition.latency)) { [self] in
                if isLost || conditions[link].isBlocked { return lose(message, from, to) }
                hand(message, from, to)
            }
        }
    }

    /// Carries something large on a connection of its own; it ends too early when the way is blocked meanwhile.
    func transfer(from: Int, to: Int, _ arrived: @escaping (_ isWhole: Bool) -> Void) {
        let link = link(from, to)
        let pieces = 4
        func carry(_ left: Int) {
            if conditions[link].isBlocked || (conditions[link].lossOneIn > 0 && random.one(in: 8)) {
                return simulator.after(100_000) { arrived(false) }
            }
            if left == 0 { return arrived(true) }
            simulator.after(4 * random.delay(around: conditions[link].latency)) { carry(left - 1) }
        }
        carry(pieces)
    }

    private func hand(_ message: Message, _ from: Int, _ to: Int) {
        simulator.recorder.note(
            .delivered, to, message.type.rawValue, message.term, message.index, "from m\(from) \(message.type)")
        if !deliver(to, message) { unreachable(from, to) }
    }

    private func lose(_ message: Message, _ from: Int, _ to: Int, isNoticed: Bool = true) {
        simulator.recorder.note(.dropped, from, message.type.rawValue, message.term, message.index, "to m\(to)")
        if isNoticed { unreachable(from, to) }
    }

    // MARK: Connections

    /// Breaks the stream: what is under way is lost, and it takes a moment until there is another.
    func breakStream(_ from: Int, _ to: Int) {
        let link = link(from, to)
        streams[link].epoch += 1
        streams[link].held = []
        streams[link].isConnected = false
        // It was reset, and not only silent.
        if random.one(in: 3) { streams[link].unconfirmed.dropAll() }
        let epoch = streams[link].epoch
        simulator.after(random.within(Self.reconnection)) { [self] in
            if streams[link].epoch == epoch { connect(from, to) }
        }
        simulator.recorder.note(.connectionReset, from, UInt64(to))
    }

    /// One connection in four cannot be resumed, as with upstream etcd.
    private func connect(_ from: Int, _ to: Int) {
        let link = link(from, to)
        sessions += 1
        streams[link].unconfirmed.expire(now: simulator.now)
        let asked = random.one(in: 4) ? nil : streams[link].asked
        let (start, repeated) = streams[link].unconfirmed.resume(at: asked, orBegin: sessions)
        streams[link].progress.begin(at: start)
        (streams[link].asked, streams[link].isConnected) = (streams[link].progress.position, true)
        if !repeated.isEmpty { simulator.recorder.note(.streamResumed, from, UInt64(to)) }
        for message in repeated { write(message, from: from, to: to) }
    }

    /// Breaks all streams of a member, as its end does.
    func breakStreams(of member: Int) {
        for other in 0..<capacity where other != member {
            breakStream(member, other)
            breakStream(other, member)
            streams[link(member, other)].unconfirmed = Stream().unconfirmed
            streams[link(other, member)].progress = Stream().progress
            streams[link(other, member)].asked = .unknown
        }
    }
}
