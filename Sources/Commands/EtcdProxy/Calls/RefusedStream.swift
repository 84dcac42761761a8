import EtcdRPC

/// A stream that ends before its first request.
final class RefusedStream: StreamHandler {
    init(_ call: StreamCall, _ status: Status) { call.finish(status) }

    func received(_ message: [UInt8]) {}
    func halfClosed() {}
    func cancelled(_ reason: CancelReason) {}
    func writable() {}
}
