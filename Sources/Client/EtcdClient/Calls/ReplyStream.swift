internal import EtcdMessages
internal import NIOCore

/// The responses of a server-streaming call, with back-pressure.
package struct ReplyStream: AsyncSequence, Sendable {
    package struct Iterator: AsyncIteratorProtocol {
        let call: StreamedCall

        package mutating func next() async throws -> [UInt8]? { try await call.feed.next() }
    }

    /// How many bytes of responses are buffered before the server is paused.
    static let bufferedBytes = 8 << 20

    private let call: StreamedCall

    init(_ method: EtcdMethod, _ request: [UInt8], owner: EngineOwner) {
        call = StreamedCall(method, request, owner: owner)
    }

    package func makeAsyncIterator() -> Iterator { Iterator(call: call) }
}

/// The read-only call behind a ``ReplyStream``. It is cancelled when the last reader is gone.
final class StreamedCall: Sendable {
    let feed = Feed<[UInt8]>(limit: ReplyStream.bufferedBytes)
    private let owner: EngineOwner
    private let call: Call

    init(_ method: EtcdMethod, _ request: [UInt8], owner: EngineOwner) {
        let (engine, feed) = (owner.engine, feed)
        let plan = RetryPlan(isRepeatable: true, canRenewToken: engine.configuration.canRenewToken)
        let call = Call(
            method, request, plan: plan, deadline: engine.deadline(engine.configuration.timeout), engine: engine)
        self.owner = owner
        self.call = call
        call.streaming = { message in
            if feed.push(message, cost: message.count, relief: { engine.post(.run { call.resume() }) }) { call.pause() }
        }
        engine.post(.run { call.start { result in feed.finish(result.map { _ in }) } })
    }

    deinit { owner.engine.post(.cancel(call)) }
}
