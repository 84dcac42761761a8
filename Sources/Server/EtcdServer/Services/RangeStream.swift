import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdMVCC
import EtcdRPC
import EtcdWireFormat

/// `KV.RangeStream`: a range in chunks, of which only a few are in memory at a time.
///
/// Merged, the chunks are the response of `Range`. Header, `more` and `count` are in the last one. Only an empty range
/// has a chunk without pairs, because the API server of Kubernetes continues from each chunk's last key.
final class RangeStreamHandler: StreamHandler, @unchecked Sendable {
    private enum State {
        case awaitingRequest
        /// A linearizable range waits for the leader.
        case confirming
        case reading(ChunkedRead<StreamedRange>)
        case over
    }

    private let call: StreamCall
    private let service: KeyValueService
    private var state = State.awaitingRequest

    init(call: StreamCall, service: KeyValueService) {
        self.call = call
        self.service = service
    }

    func received(_ message: [UInt8]) {
        guard case .awaitingRequest = state else { return }
        state = .confirming
        do {
            let request = try message.withUnsafeBytes { try RangeRequest(decoding: $0) }
            try RequestCheck.check(request)
            call.span?.begin(.range(request))
            if request.serializable { begin(request) } else { read(request) }
        } catch let error as EtcdError {
            call.finish(Status(error))
        } catch {
            call.finish(Status(.internal, "grpc: failed to unmarshal the received message: \(error)"))
        }
    }

    private func read(_ request: RangeRequest) {
        service.batchers.readLinearizably(for: call) { [self] view in
            call.span?.noteReadIndex()
            switch view {
            case .success: begin(request)
            case .failure(let error): call.finish(Status(error))
            }
        }
    }

    func halfClosed() {}

    func cancelled(_ reason: CancelReason) {
        if case .reading(let read) = exchange(&state, with: .over) { read.cancelled(reason) }
    }

    func writable() { if case .reading(let read) = state { read.writable() } }

    private func begin(_ request: RangeRequest) {
        guard case .confirming = state else { return }
        let (authority, header) = (service.batchers.authority, service.header)
        let permit: Authority.ReadPermit?
        do throws(EtcdError) {
            permit = try authority.permitReading(call) { state, caller throws(EtcdError) in
                try Authorisation.keys(state, caller).check(request)
            }
        } catch {
            return call.finish(Status(error))
        }
        let diskReads = DiskReads(request, on: service.large.publisher.latest())
        state = .reading(
            ChunkedRead(call, service.large, diskReads) { view throws(EtcdError) in
                var header = header
                header.revision = view.currentRevision
                return StreamedRange(
                    range: try ChunkedRange(request, on: view), header: header, namesRevision: request.revision > 0
                ) { () throws(EtcdError) in
                    try authority.confirm(permit) { walk throws(EtcdError) in try walk.check(request) }
                }
            })
    }
}

/// The messages of a `RangeStream`.
private struct StreamedRange: ChunkedSource {
    let range: ChunkedRange
    let header: ResponseHeader
    let namesRevision: Bool
    /// Runs before each message, and throws if the caller may no longer have it.
    let confirm: @Sendable () throws(EtcdError) -> Void

    var view: StoreView? { range.view }
    var heldBytes: Int { range.heldBytes }
    var bytesToKeepRevision: Int? { namesRevision ? range.mostHeldBytes : nil }
    var unwrittenBytes: Int { range.unwrittenBytes }

    var neededBytes: Int {
        min(max(LargeReads.chunkBytes, range.longestPair), range.isPrepared ? range.length : .max) + range.mostHeldBytes
    }

    func prepare(_ diskReads: inout DiskReads, newest: StoreView) throws(EtcdError) -> Bool {
        try range.prepare(&diskReads, newest: newest)
    }

    func fill(_ chunk: inout Chunk, _ diskReads: inout DiskReads, newest: StoreView) throws(EtcdError) -> Bool {
        guard let message = try range.nextMessage(header, until: LargeReads.chunkBytes, &diskReads, newest: newest)
        else { return false }
        chunk = message
        return true
    }

    func move(to newer: StoreView) -> Bool { range.move(to: newer) }

    func copy(_ bytes: Int) throws(EtcdError) { _ = try range.copy(bytes) }

    func send(_ chunk: Chunk, isFirst: Bool, to call: StreamCall, from read: any StreamHandler) throws(EtcdError) {
        try confirm()
        call.send(parts: chunk.parts)
        if chunk.isLast { call.finish() }
    }
}

extension StreamCall: ChunkedCall {
    func end(with failure: Status) { finish(failure) }
}
