internal import EtcdMessages
internal import EtcdRPCClient
internal import EtcdWireFormat
internal import NIOCore

/// Checks that a member keeps up with the log, by repeating a linearizable read until it gets a response. A member
/// whose disk hangs, or whose messages to its peers are lost, has a leader and passes every health check.
///
/// Members wait for the log before they check permissions, so a rejection counts as a response. The read never carries
/// the token of a proxy's client, on which a member might hang.
final class ReadProbe: CallObserver {
    /// Longer than most elections, and short enough for a call to be retried elsewhere within its five seconds.
    static let timeout = TimeAmount.milliseconds(1_500)

    let began: NIODeadline
    private var connection: any CallConnection
    private let key: [UInt8]
    private let engine: Engine
    private var remote: RemoteCall?
    private var pause: ScheduledWork?
    private var answered: (() -> Void)?

    init(_ key: [UInt8], over connection: any CallConnection, engine: Engine, answered: @escaping () -> Void) {
        began = engine.surroundings.now
        self.key = key
        self.connection = connection
        self.engine = engine
        self.answered = answered
    }

    func send() {
        var read = RangeRequest(key: key)
        read.countOnly = true
        var request = WireWriter()
        read.encode(into: &request)
        let remote = RemoteCall(observer: self)
        self.remote = remote
        connection.open(remote, path: EtcdMethod.range.path, extra: [])
        connection.send(request.bytes, on: remote, isLast: true)
        connection.flush()
    }

    /// Retries with the current token of `new`. The time since the first attempt still counts.
    func restart(over new: any CallConnection) {
        let answered = answered
        cancel()
        connection.flush()
        connection = new
        self.answered = answered
        send()
    }

    func cancel() {
        answered = nil
        pause.take()?.cancel()
        if let remote = remote.take() { connection.cancel(remote) }
    }

    func received(_ message: [UInt8]) {}

    func finished(_ outcome: CallOutcome) {
        remote = nil
        guard answered != nil else { return }
        switch outcome {
        case .succeeded: answered.take()?()
        case .failed(let error), .unprocessed(let error):
            guard Etcd.isWorthRetrying(EtcdError(error.withKnownCode)) else { return answered.take()?() ?? () }
            pause = engine.after(Link.minimumTimeout, send)
        }
    }
}
