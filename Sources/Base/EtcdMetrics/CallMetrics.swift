import EtcdInvariants

/// The gRPC calls of clients, under the names of Go's gRPC middleware: `grpc_server_…`.
///
/// Every method has its counters from the start, and the server looks them up once. Counting is a relaxed atomic
/// addition.
package final class CallMetrics: Sendable {
    private let started: Family<Counter>
    private let received: Family<Counter>
    private let sent: Family<Counter>
    private let handled: Family<Counter>
    private let durations: Family<Histogram>?

    package init(_ registry: Registry, extensive: Bool) {
        /// Methods of etcd, of health and of reflection, and as many again in reserve.
        let methods = 128
        let labels = ["grpc_type", "grpc_service", "grpc_method"]
        started = registry.counters(
            "grpc_server_started_total", "Total number of RPCs started on the server.", labels: labels, limit: methods)
        received = registry.counters(
            "grpc_server_msg_received_total", "Total number of RPC stream messages received on the server.",
            labels: labels, limit: methods)
        sent = registry.counters(
            "grpc_server_msg_sent_total", "Total number of gRPC stream messages sent by the server.", labels: labels,
            limit: methods)
        handled = registry.counters(
            "grpc_server_handled_total",
            "Total number of RPCs completed on the server, regardless of success or failure.",
            labels: labels + ["grpc_code"], limit: methods * 17)
        durations =
            extensive
            ? registry.histograms(
                "grpc_server_handling_seconds",
                "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server.",
                labels: labels, bounds: Buckets.usual, limit: methods) : nil
    }

    /// The counters of one method.
    package final class Method: Sendable {
        package let started: Counter
        package let received: Counter
        package let sent: Counter
        /// By the number of gRPC's code.
        package let handled: [Counter]
        /// Only with extensive metrics.
        package let durations: Histogram?

        init(started: Counter, received: Counter, sent: Counter, handled: [Counter], durations: Histogram?) {
            self.started = started
            self.received = received
            self.sent = sent
            self.handled = handled
            self.durations = durations
        }
    }

    /// - Parameters:
    ///   - path: as `/package.Service/Method`.
    ///   - type: `unary`, `client_stream`, `server_stream` or `bidi_stream`.
    ///   - codes: the names of gRPC's codes, by their numbers.
    package func method(_ path: String, type: String, codes: [String]) -> Method {
        let parts = path.split(separator: "/").map(String.init)
        invariant(parts.count == 2, "a method's path has two parts: \(path)")
        let (service, name) = (parts[0], parts[1])
        return Method(
            started: started[type, service, name], received: received[type, service, name],
            sent: sent[type, service, name], handled: codes.map { handled[type, service, name, $0] },
            durations: durations?[type, service, name])
    }
}
