internal import EtcdMessages
internal import EtcdRPCClient
internal import EtcdWireFormat
internal import NIOCore

/// What a health check says on its connection, and what it makes of the response.
protocol CheckDialogue: AnyObject {
    /// Nil until it is known.
    var result: Result<Void, CheckFailure>? { get }
    func receive(_ bytes: ByteBuffer)
    func takeOutput() -> ByteBuffer?
    /// The peer has closed the connection before the result was known.
    func inputEnded()
}

extension CheckDialogue {
    func inputEnded() {}
}

/// The connection itself is the result.
final class TCPDialogue: CheckDialogue {
    let result: Result<Void, CheckFailure>? = .success(())
    func receive(_ bytes: ByteBuffer) {}
    func takeOutput() -> ByteBuffer? { nil }
}

/// One call of `grpc.health.v1.Health`.
final class GRPCDialogue: CheckDialogue {
    private final class Observer: CallObserver {
        var reply: [UInt8] = []
        var result: Result<Void, CheckFailure>?

        func received(_ message: [UInt8]) { reply = message }

        func finished(_ outcome: CallOutcome) {
            switch outcome {
            case .succeeded: result = isServing ? .success(()) : .failure(CheckFailure("the service is not serving"))
            case .failed(let error), .unprocessed(let error):
                result = .failure(CheckFailure("gRPC status \(error.code): \(error.message.prefix(200))"))
            }
        }

        private var isServing: Bool {
            let status = try? reply.read { bytes throws(WireError) -> UInt64 in
                var (reader, status) = (WireReader(bytes), UInt64(0))
                while let tag = try reader.next() {
                    if tag.field == 1 { status = try reader.varint(tag) } else { try reader.skip(tag) }
                }
                return status
            }
            return status == 1
        }
    }

    /// Settings and a status take a hundred bytes. The limit ends a server that talks on.
    private static let maximumResponse = 64 << 10

    private let session: ClientSession
    private let observer = Observer()
    private var request: [UInt8]?
    private var count = 0

    init(_ authority: String, isSecure: Bool, service: String) {
        session = ClientSession(
            scheme: isSecure ? "https" : "http", authority: authority, userAgent: "swift-etcd-check")
        var writer = WireWriter()
        if !service.isEmpty { writer.alwaysBytes(1, Array(service.utf8)) }
        request = writer.bytes
    }

    var result: Result<Void, CheckFailure>? {
        if let result = observer.result { return result }
        if count > Self.maximumResponse { return .failure(CheckFailure("the response is too long")) }
        guard let refusal = session.refusal, session.callCount == 0 else { return nil }
        return .failure(CheckFailure(refusal.message))
    }

    func takeOutput() -> ByteBuffer? { session.takeOutput() }

    func receive(_ bytes: ByteBuffer) {
        count += bytes.readableBytes
        session.receive(bytes)
        guard session.isReady, session.refusal == nil, let request = request.take() else { return }
        let call = RemoteCall(observer: observer, carriesMetadata: false)
        session.open(call, path: "/grpc.health.v1.Health/Check")
        session.send(request, on: call, isLast: true)
    }
}

/// The connection of one check. Confined to the thread of its surroundings.
final class CheckConnection: WireUser, @unchecked Sendable {
    private let dialogue: any CheckDialogue
    private let surroundings: any Surroundings
    private let outcome = Latch<Result<Void, CheckFailure>>()
    private var routes: ArraySlice<any Route> = []
    private var wire: (any Wire)?
    private var isOpen = false

    init(_ dialogue: any CheckDialogue, _ surroundings: any Surroundings) {
        self.dialogue = dialogue
        self.surroundings = surroundings
    }

    func run(at endpoint: Endpoint) async throws {
        surroundings.execute { [self] in
            surroundings.findRoutes(to: endpoint) { [self] found in
                switch found {
                case .success(let all):
                    routes = all[...]
                    closed(reason: "no address")
                case .failure(let error): end(.failure(CheckFailure(error.message)))
                }
            }
        }
        defer { surroundings.execute { [self] in end(.failure(CheckFailure("cancelled"))) } }
        try await outcome.wait().get()
    }

    private func end(_ result: Result<Void, CheckFailure>) {
        wire.take()?.close()
        if outcome.value == nil { outcome.open(result) }
    }

    func opened() {
        isOpen = true
        readEnded()
    }

    func received(_ bytes: ByteBuffer) { if dialogue.result == nil { dialogue.receive(bytes) } }

    func readEnded() {
        if let result = dialogue.result { return end(result) }
        if let output = dialogue.takeOutput() { wire?.write(output) }
    }

    func closed(reason: String?) {
        if isOpen, dialogue.result == nil { dialogue.inputEnded() }
        if isOpen, let result = dialogue.result { return end(result) }
        guard !isOpen, outcome.value == nil, let route = routes.popFirst() else {
            return end(.failure(CheckFailure(reason ?? "the connection was closed without a response")))
        }
        wire = route.dial(for: self)
    }
}
