import EtcdWireFormat
import NIOCore

/// The memory that a request takes while it arrives and waits, and the window that follows from it.
extension ServerStream {
    /// Asks for the memory of the large message that is arriving.
    func admitMessage() {
        guard incoming.phase == .none, !isFinished, !hasDispatched, !waitsToInflate else { return }
        let inflated = encoding == .gzip ? min(incoming.length * Gzip.highestRatio, connection.maximumMessageSize) : 0
        let claim = configuration.requestMemory.granted.claim(
            max(incoming.length, inflated), for: connection.number, user: { CallCarrier.stream(self).user },
            on: connection.loop.eventLoop
        ) { [self] in
            beginGranted()
            _ = noteHeld()
            openWindow()
            connection.setDirty()
        }
        (incoming.phase, incoming.claim) = (.waiting, claim)
        if claim.isGranted { beginGranted() }
    }

    private func beginGranted() {
        incoming.phase = .open
        connection.admittedBytes += incoming.length
    }

    func completeMessage() {
        if incoming.phase == .open { connection.admittedBytes -= incoming.length }
        incoming.complete()
    }

    /// The client does not send what was admitted, and others wait. It may be a proxy that has those bytes behind a request which
    /// waits, so at first the call loses only its grant, and what it then sends is backlog. It ends if it stalls again while the
    /// backlog is short.
    func evictRequest() {
        guard incoming.phase == .open, incoming.claim.take() == nil || noteHeld() != nil else { return }
        evict("grpc: the request was not sent while others waited for its memory")
    }

    /// Lets the client send all of an admitted message, and a window beyond what has been read.
    func openWindow() {
        guard incoming.phase != .waiting else { return }
        let isAdmitted = incoming.phase == .open
        let rest = isAdmitted && kind != .http ? incoming.length - reader.bufferedBytes : 0
        // These send one window in each round trip for as long as they last.
        let widening = kind == .streaming || kind == .http && isAdmitted ? connection.withheldWindow : 0
        session?.openWindow(of: self, ahead: rest + widening - held.count - heldBytes, window: connection.streamWindow)
    }

    /// Updates how many bytes the connection counts for this request. Returns the refusal if that is too much.
    func noteHeld() -> Status? {
        let waiting = incoming.phase == .waiting ? RequestMemory.callOverhead : 0
        let growth =
            headBytes + incoming.uncovered(reader.bufferedBytes + bodyBytes) + waiting + held.count - reservedBytes
        guard growth != 0, session != nil else { return nil }
        reservedBytes += growth
        return connection.keep(growth) ? nil : configuration.overloadRefusal
    }

    func keeps(_ count: Int) -> Bool {
        handlerBytes = count
        return admitBody()
    }

    var bodyBytes: Int { handlerBytes + (httpRequest?.body.count ?? 0) }

    /// Admits the body of a plain HTTP request like a message, for as long as much of it is kept. Returns false if the
    /// request must be refused.
    func admitBody() -> Bool {
        if bodyBytes <= RequestMemory.smallMessage {
            completeMessage()
            incoming.claim = nil
        } else if incoming.phase == .none, !remoteEnded {
            incoming.length = max(bodyBytes, bodyLength)
            admitMessage()
        }
        return noteHeld() == nil
    }

    func takeGrant() -> SharedBudget.Claim? {
        completeMessage()
        defer { dropBody() }
        return incoming.takeGrant()
    }

    func dropBody() {
        httpRequest = nil
        _ = keeps(0)
    }

    var waitsToInflate: Bool { awaited != nil && kind == .unary && !hasDispatched }

    /// Keeps a request compressed, as backlog, until there is memory for the `length` bytes that it inflates to.
    func waitToInflate(_ message: MessageReader.Message, length: Int) throws {
        try keepRequest(message.bytes.count)
        wait(
            for: length, of: configuration.requestMemory.granted, connection: connection.number,
            user: { CallCarrier.stream(self).user }, on: connection.loop.eventLoop
        ) { [self] claim in
            releaseRequest()
            incoming.claim = claim
            do { try deliver(message) } catch { refuseCall(error as? Status ?? Status(.internal, "\(error)")) }
        }
    }

    /// Counts a whole request, of which no grant covers `count` bytes.
    func keepRequest(_ count: Int) throws {
        requestBytes = RequestMemory.callOverhead + count
        if connection.keep(requestBytes, isSmall: count <= RequestMemory.smallMessage) { return }
        releaseRequest()
        throw configuration.overloadRefusal
    }

    /// The handler has done with the request.
    func releaseRequest() {
        guard requestBytes > 0 else { return }
        connection.keep(-requestBytes)
        requestBytes = 0
        incoming.claim = nil
    }

    /// The call is over: it waits for nothing, and what has arrived of a further message is dropped. That is done now,
    /// because the client may be slow to end the stream.
    func stopReceiving() {
        awaited = nil
        guard !reader.isBetweenMessages || !held.isEmpty else { return }
        completeMessage()
        if !hasDispatched { incoming.claim = nil }
        reader = MessageReader()
        held = []
        _ = noteHeld()
    }
}
