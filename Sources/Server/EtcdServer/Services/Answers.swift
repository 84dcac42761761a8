import EtcdAPI
import EtcdRPC
import NIOCore
import SwiftProtobuf

extension UnaryCall {
    /// Runs `body` and responds with the error that it throws. On the call's event loop.
    func answering(_ body: () throws -> Void) {
        do {
            try body()
        } catch let error as EtcdError {
            fail(Status(error))
        } catch {
            fail(Status(.internal, "grpc: error unmarshalling request: \(error)"))
        }
    }

    /// Whether `message` is a valid request of this type, for requests whose fields do not matter. If it is not, the
    /// call is answered.
    func accepts<Request: SwiftProtobuf.Message>(_ kind: Request.Type, _ message: [UInt8]) -> Bool {
        guard !message.isEmpty else { return true }
        var isRequest = false
        answering {
            _ = try Request(serializedBytes: message)
            isRequest = true
        }
        return isRequest
    }

    /// Responds with a generated message, which is encoded on the event loop. Any thread.
    func reply(_ message: some SwiftProtobuf.Message) {
        eventLoop.execute { answering { respond(try message.serializedBytes()) } }
    }

    /// Responds with the encoded message that `encode` makes on the event loop. Any thread.
    func reply(_ encode: @escaping @Sendable () -> [UInt8]) {
        eventLoop.execute { respond(encode()) }
    }

    /// Responds with the error of `result`, or with its value, which `encode` encodes on the event loop. Any thread.
    func reply<Value: Sendable>(
        _ result: Result<Value, EtcdError>, encoding encode: @escaping @Sendable (Value) -> [UInt8]
    ) {
        switch result {
        case .success(let value): eventLoop.execute { respond(encode(value)) }
        case .failure(let error): reply(error)
        }
    }

    /// Responds with an error. Any thread.
    func reply(_ error: EtcdError) {
        eventLoop.execute { fail(Status(error)) }
    }
}
