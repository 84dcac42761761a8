import EtcdClient
import EtcdMessages
import EtcdWireFormat
import NIOCore
import NIOHPACK

/// One direction of a TCP connection. Bytes come late and in any pieces, wait while the way is blocked, and may end anywhere.
final class SimulatedPipe {
    var isBlocked: () -> Bool = { false }
    /// How many bytes pass in 50 ms, if the way is narrow.
    var width = Int.max
    /// Gets the bytes, and nil at the end.
    var deliver: (([UInt8]?) -> Void)?
    private unowned let cluster: ModelCluster
    private var bytes: [UInt8] = []
    /// How many writes are still far away, and when the last one will be near.
    private var distant = (count: 0, until: Int64(0))
    private var isEnded = false
    private var isCut = false
    private var isPlanned = false

    init(_ cluster: ModelCluster) { self.cluster = cluster }

    func write(_ more: some Sequence<UInt8>) {
        guard !isEnded else { return }
        guard cluster.latency > 0 || distant.count > 0 else {
            bytes += more
            return flow()
        }
        let more = Array(more)
        distant = (distant.count + 1, max(distant.until, cluster.now + cluster.latency))
        cluster.simulator.at(distant.until) { [self] in
            distant.count -= 1
            if !isCut { bytes += more }
            flow()
        }
    }

    func dropAll() { bytes = [] }

    /// With `cutting`, only some of what is on its way arrives.
    func end(cutting: Bool) {
        if cutting { bytes.removeLast(cluster.random.pick([0, bytes.count, cluster.random.below(bytes.count + 1)])) }
        (isEnded, isCut) = (true, isCut || cutting)
        flow()
    }

    func flow() {
        guard !isPlanned, deliver != nil, (isEnded && distant.count == 0) || !bytes.isEmpty else { return }
        isPlanned = true
        cluster.simulator.after(width < .max ? 50_000 : cluster.random.delay(around: 500)) { [self] in
            isPlanned = false
            guard !isBlocked() else { return }
            guard !bytes.isEmpty else { return distant.count == 0 ? deliver.take()?(nil) ?? () : () }
            let piece = Array(
                bytes.prefix(cluster.random.one(in: 5) ? 1 + cluster.random.below(bytes.count) : .max).prefix(width))
            bytes.removeFirst(piece.count)
            deliver?(piece)
            flow()
        }
    }
}

/// A call as a member has it.
final class ModelCall {
    let stream: UInt32
    /// Nil for the health check.
    let method: EtcdMethod?
    let token: String?
    let requiresLeader: Bool
    var watches: ModelWatches?
    fileprivate var reader = MessageReader()
    fileprivate var hasHead = false
    fileprivate weak var connection: ModelConnection?

    var isStream: Bool { method == .watch || method == .leaseKeepAlive }

    fileprivate init(_ stream: UInt32, _ fields: HPACKHeaders, _ connection: ModelConnection) {
        self.stream = stream
        self.connection = connection
        method = fields.first(name: ":path").flatMap(EtcdMethod.init(rawValue:))
        token = fields.first(name: "token")
        requiresLeader = fields.contains(name: "hasleader")
    }

    func send(_ message: [UInt8]) { connection?.send(message, on: self) }
    func finish(_ error: EtcdMessages.EtcdError?) { connection?.finish(self, error) }

    func answer(_ message: [UInt8]) {
        send(message)
        finish(nil)
    }
}

/// A client's wire to a ``ModelMember``, and the server's side of HTTP/2 at its other end.
final class ModelConnection: Wire {
    private(set) var calls: [ModelCall] = []
    /// Whether the server has closed it.
    private(set) var isOver = false
    /// Whether a firewall has forgotten it.
    var isForgotten = false
    /// Whether nothing of the server's arrives, though it listens.
    var isMute = false

    private let member: ModelMember
    private let surroundings: SimulatedSurroundings
    private var user: (any WireUser)?
    private let (up, down): (SimulatedPipe, SimulatedPipe)
    private var input = ByteBuffer()
    private var hasPreface = false
    private var decoder = HPACKDecoder(allocator: ByteBufferAllocator())
    private var encoder = HPACKEncoder(allocator: ByteBufferAllocator())
    private var lastStream: UInt32 = 0
    private var hasSaidGoAway = false
    /// The last ping, and how many have come too soon after another, since the server last sent headers or data.
    private var pings: (last: Int64, early: Int)?

    private var cluster: ModelCluster { member.cluster }
    private var hasProxy: Bool { member.callsOfProxy != nil }

    init(to member: ModelMember, for user: any WireUser, _ surroundings: SimulatedSurroundings) {
        self.member = member
        self.user = user
        self.surroundings = surroundings
        (up, down) = (SimulatedPipe(member.cluster), SimulatedPipe(member.cluster))
        let isStill = { [weak self] in
            self.map { $0.isForgotten || (member.trouble == .frozen && !$0.hasProxy) } ?? false
        }
        // Without acknowledgements, TCP soon stops in the other direction, too.
        let isStalled = {
            [.deaf, .mute].contains(member.trouble) && member.cluster.now - member.troubleSince > 700_000
        }
        up.isBlocked = { isStill() || isStalled() || member.trouble == .deaf }
        down.isBlocked = { [weak self] in isStill() || isStalled() || member.trouble == .mute || self?.isMute == true }
        if surroundings.isNarrow { down.width = 250 }
        connect()
    }

    private func connect() {
        cluster.simulator.after(cluster.random.delay(around: 500)) { [self] in
            guard user != nil else { return }
            // TCP tries again.
            if [.deaf, .mute].contains(member.trouble) { return cluster.simulator.after(1_000_000, connect) }
            guard member.trouble != .killed || hasProxy else {
                return user.take()?.closed(reason: "Connection refused") ?? ()
            }
            member.accept(self)
            up.deliver = { [self] in $0.map(received) ?? end(cutting: false) }
            down.deliver = { [self] bytes in
                guard let bytes else { return user.take()?.closed(reason: nil) ?? () }
                user?.received(ByteBuffer(bytes: bytes))
                user?.readEnded()
            }
            write(4, stream: 0, cluster.random.one(in: 4) ? [0, 3, 0, 0, 0, 20] : [])
            write(8, stream: 0, [0x40, 0, 0, 0])
            user?.opened()
        }
    }

    // MARK: The client's end

    var isWritable: Bool { true }
    func write(_ bytes: ByteBuffer) { up.write(bytes.readableBytesView) }

    func close() {
        user = nil
        up.end(cutting: false)
    }

    // MARK: Trouble

    func flow() {
        up.flow()
        down.flow()
    }

    /// What the client has sent may still be carried out.
    func cut() {
        if isMute { down.dropAll() }
        isMute = false
        up.end(cutting: true)
        down.end(cutting: true)
    }

    func memberDied() {
        guard hasProxy else { return end(cutting: true) }
        // haproxy says that it has refused what it had passed on.
        let isHAProxy = member.number % 2 == 0
        for call in calls {
            if call.hasHead || isHAProxy { reset(call, call.hasHead ? 2 : 7) } else { badGateway(call) }
        }
    }

    /// Lets the calls that it has go on, and ignores later ones.
    func goAway() {
        guard !hasSaidGoAway else { return }
        hasSaidGoAway = true
        write(7, stream: 0, withUnsafeBytes(of: lastStream.bigEndian, Array.init) + [0, 0, 0, 0])
    }

    func end(cutting: Bool) {
        isOver = true
        for call in calls { forget(call) }
        up.deliver = nil
        down.end(cutting: cutting)
    }

    /// The end of the world.
    func discard() {
        end(cutting: false)
        (user, down.deliver) = (nil, nil)
    }

    // MARK: What the client sends

    private func received(_ bytes: [UInt8]) {
        input.writeBytes(bytes)
        if !hasPreface { hasPreface = input.readSlice(length: 24) != nil }
        while hasPreface, !isOver, let first = input.getInteger(at: input.readerIndex, as: UInt32.self),
            var frame = input.readSlice(length: 9 + Int(first >> 8)),
            let (_, flags, stream) = frame.readMultipleIntegers(as: (UInt32, UInt8, UInt32).self)
        {
            do {
                try received(UInt8(truncatingIfNeeded: first), flags: flags, stream: stream, frame)
            } catch {
                cluster.simulator.recorder.violate("a client sends invalid data: \(error)")
            }
        }
        input.discardReadBytes()
    }

    private func received(_ kind: UInt8, flags: UInt8, stream: UInt32, _ payload: ByteBuffer) throws {
        let call = calls.first { $0.stream == stream }
        var payload = payload
        switch kind {
        case 0:
            if hasProxy, payload.readableBytes > 0 {
                write(8, stream: 0, withUnsafeBytes(of: UInt32(payload.readableBytes).bigEndian, Array.init))
            }
            guard let call else { return }
            try payload.withUnsafeReadableBytes { bytes in
                var rest = bytes
                while let message = try call.reader.next(&rest, maximum: 1 << 20) {
                    surroundings.count(.request)
                    pass(call) { [member] in try member.received(message.bytes, on: call) }
                }
            }
        case 1: begin(ModelCall(stream, try decoder.decodeHeaders(from: &payload), self))
        case 3: call.map(forget)
        case 4 where flags == 0: write(4, flags: 1, stream: 0, [])
        case 6 where flags == 0:
            if !hasProxy { countPing() }
            write(6, flags: 1, stream: 0, Array(payload.readableBytesView))
        case 7: cluster.simulator.recorder.violate("a client rejects valid HTTP/2")
        default: break
        }
    }

    /// etcd closes the connection at the third ping that follows another within five seconds.
    private func countPing() {
        let early = pings.map { $0.early + (cluster.now - $0.last < 5_000_000 ? 1 : 0) } ?? 0
        pings = (cluster.now, early)
        cluster.simulator.recorder.check(early < 3, "c\(surroundings.number) pings too often")
    }

    private func begin(_ call: ModelCall) {
        surroundings.count(call.isStream ? .stream : call.method == .authenticate ? .login : .request)
        guard !hasSaidGoAway else { return }
        lastStream = call.stream
        calls.append(call)
        if let most = member.callsOfProxy, call.stream / 2 + 1 >= most { goAway() }
        guard member.trouble != .killed else { return badGateway(call) }
        guard !(call.method == .range || call.isStream) || !cluster.random.one(in: 100) else { return reset(call, 7) }
        pass(call) { [member] in member.begin(call) }
    }

    /// Hands something of a call on to the member, which may be frozen behind its proxy.
    private func pass(_ call: ModelCall, _ body: @escaping () throws -> Void) {
        member.when(hasLeader: false) { [cluster] in
            guard call.connection != nil, !cluster.isAhead(call.token) else { return }
            do { try body() } catch { cluster.simulator.recorder.violate("a request is invalid: \(error)") }
        }
    }

    // MARK: What the server sends

    fileprivate func send(_ message: [UInt8], on call: ModelCall) {
        pings = nil
        if !call.hasHead { writeHead(Self.grpcHead, call, isLast: false) }
        var writer = WireWriter()
        writer.messagePrefix(length: message.count)
        var rest = (writer.bytes + message)[...]
        while !rest.isEmpty {
            write(0, stream: call.stream, Array(rest.prefix(16_384)))
            rest = rest.dropFirst(16_384)
        }
    }

    private static let grpcHead = [(":status", "200"), ("content-type", "application/grpc")]

    fileprivate func finish(_ call: ModelCall, _ error: EtcdMessages.EtcdError?) {
        // etcd's proxy loses the codes.
        let code = error.map { member.dialect == .etcdProxy && call.method != nil ? 2 : $0.code.rawValue } ?? 0
        let status = [("grpc-status", "\(code)"), ("grpc-message", error?.message ?? "")]
        writeHead((call.hasHead ? [] : Self.grpcHead) + status, call, isLast: true)
        forget(call)
    }

    private func badGateway(_ call: ModelCall) {
        writeHead([(":status", "502"), ("content-type", "text/html")], call, isLast: false)
        write(0, flags: 1, stream: call.stream, Array("<html>Bad Gateway</html>".utf8))
        forget(call)
    }

    private func reset(_ call: ModelCall, _ code: UInt8) {
        write(3, stream: call.stream, [0, 0, 0, code])
        forget(call)
    }

    private func forget(_ call: ModelCall) {
        (call.connection, call.watches) = (nil, nil)
        calls.removeAll { $0 === call }
    }

    private func writeHead(_ fields: [(String, String)], _ call: ModelCall, isLast: Bool) {
        call.hasHead = true
        var block = ByteBuffer()
        do { try encoder.encode(headers: HPACKHeaders(fields), to: &block) } catch {
            cluster.simulator.recorder.violate("the model cannot encode \(fields): \(error)")
        }
        write(1, flags: isLast ? 5 : 4, stream: call.stream, Array(block.readableBytesView))
    }

    private func write(_ kind: UInt8, flags: UInt8 = 0, stream: UInt32, _ payload: [UInt8]) {
        var frame = ByteBuffer()
        frame.writeMultipleIntegers(UInt32(payload.count) << 8 | UInt32(kind), flags, stream)
        frame.writeBytes(payload)
        down.write(frame.readableBytesView)
    }
}
