/// Gets what a forwarded watch brings, on the client's event loop.
package protocol ForwardedWatchReceiver: AnyObject {
    /// Events, those of one revision always together, or, without any, the news that the watch has seen all up to a revision. The
    /// first batch says where the watch begins.
    func received(_ batch: Etcd.WatchBatch)
    func ended(_ error: any Error)
}

/// Watches that share a stream, and go on at another member whenever it is lost.
package final class ForwardedWatches {
    private let hub: WatchHub
    private let forwarder: Forwarder

    /// Watches on a stream whose head has `fields`.
    /// - Parameters:
    ///   - progressed: gets the revision that these watches have reached, after ``requestProgress()``.
    ///   - failed: gets the reason whenever a stream has ended.
    ///   - lost: is called whenever a stream is gone, also one that was left for another member.
    package init(
        fields: [(String, String)], over forwarder: Forwarder,
        progressed: @escaping (Etcd.ResponseHeader, [Int]) -> Void,
        failed: @escaping (EtcdError) -> Void, lost: (() -> Void)? = nil
    ) {
        self.forwarder = forwarder
        hub = WatchHub(fields: fields, engine: forwarder.engine)
        hub.progressed = progressed
        hub.streamFailed = failed
        hub.streamLost = lost
    }

    /// What the present stream has brought, for cancelled watches too.
    package var receivedBytes: Int { hub.receivedBytes }

    /// Adds a watch of the keys from `key` to `rangeEnd`, as etcd's messages write them. With `start` 0, it sees what happens from
    /// now on. Events have their keys without `prefix`. Returns the watch's number.
    package func add(
        key: [UInt8], rangeEnd: [UInt8], from start: Int64, previous: Bool, without prefix: [UInt8] = [],
        to receiver: any ForwardedWatchReceiver
    ) -> Int {
        let subject = WatchSession.Subject(
            keys: KeyRange(wireStart: key, end: rangeEnd), start: start, wantsPrevious: previous,
            namespace: Namespace(prefix: prefix))
        return hub.add(subject, to: Receiver(receiver))
    }

    package func remove(_ id: Int) { hub.remove(id) }

    /// Somebody who has seen `revision` relies on the watch, so a restore to an earlier one ends it.
    package func note(revision: Int64, for id: Int) { hub.note(revision: revision, for: id) }

    /// Asks the member how far all watches are.
    package func requestProgress() { hub.requestProgress() }

    /// Ends all watches; nobody hears of them any more.
    package func close() { hub.close() }

    private final class Receiver: WatchReceiver {
        private weak var receiver: (any ForwardedWatchReceiver)?

        init(_ receiver: any ForwardedWatchReceiver) { self.receiver = receiver }

        func push(_ batch: WatchBatch, cost: Int, relief: (@Sendable () -> Void)?) -> Bool {
            receiver?.received(batch)
            return false
        }

        func finish(_ result: Result<Void, any Error>) {
            if case .failure(let error) = result { receiver?.ended(error) }
        }
    }
}
