import EtcdRPC
import EtcdReflection

/// gRPC's server reflection, by which tools learn at run time which services there are and what their messages look
/// like. etcd does not have it. It costs nothing until it is used.
struct ReflectionService {
    /// The full names of the services that the server has.
    private let services: [String]
    private static let own = ["grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"]

    /// Describes the services of `methods`, which are paths, and itself.
    init(of methods: some Sequence<String>) {
        let named = methods.compactMap { path in path.split(separator: "/").first.map(String.init) }
        services = Array(Set(named + Self.own))
    }

    var methods: [String: Method] {
        let services = services
        return Dictionary(
            uniqueKeysWithValues: Self.own.map { name in
                ("/\(name)/ServerReflectionInfo", .stream { call in Handler(call: call, services: services) })
            })
    }

    /// One stream of requests. Used only on its event loop.
    private final class Handler: StreamHandler {
        private let call: StreamCall
        private var stream: ReflectionStream
        private var isOver = false

        init(call: StreamCall, services: [String]) {
            self.call = call
            stream = ReflectionStream(index: .services, services: services)
        }

        func received(_ message: [UInt8]) {
            guard !isOver else { return }
            do throws(ReflectionStream.Failure) {
                call.send(try stream.answer(message))
                // Backpressure: a client must read its responses before it may send more.
                if !call.isWritable { call.pauseReading() }
            } catch .undecodable {
                finish(Status(.internal, "grpc: failed to unmarshal the received message"))
            } catch {
                finish(Status(.invalidArgument, "invalid MessageRequest: <nil>"))
            }
        }

        func writable() { call.resumeReading() }

        func halfClosed() { finish(.ok) }

        func cancelled(_ reason: CancelReason) { isOver = true }

        private func finish(_ status: Status) {
            guard !isOver else { return }
            isOver = true
            call.finish(status)
        }
    }
}
