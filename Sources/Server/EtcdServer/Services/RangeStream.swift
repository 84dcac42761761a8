import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdInvariants
import EtcdMVCC
import EtcdRPC
import EtcdWireFormat
import NIOCore
import NIOPosix

/// `KV.RangeStream`: a range in chunks, of which only a few are in memory at a time.
///
/// Merged, the chunks are the response of `Range`. Header, `more` and `count` are in the last one. Only an empty range
/// has a chunk without pairs, because the API server of Kubernetes continues from each chunk's last key.
final class RangeStreamHandler: StreamHandler, @unchecked Sendable {
    /// The approximate size of a chunk.
    private static let bytesPerChunk = 512 << 10

    private let call: StreamCall
    private let service: KeyValueService
    private let publisher: StorePublisher
    private var hasRequest = false
    private var claim: SharedBudget.Claim?
    /// Covers what the range holds until it has its claim.
    private var reservation: SharedBudget.Claim?
    private var release: ViewRelease?
    /// Until the first step has made the `range`.
    private var source: (request: RangeRequest, view: StoreView)?
    private var revision: Int64 = 0
    private var range: ChunkedRange?
    /// Nil while permissions are not checked.
    private var checked: (permit: Authority.ReadPermit, request: RangeRequest)?
    private var diskReads = DiskReads.zero
    private var isReading = false
    private var isOver = false

    init(call: StreamCall, service: KeyValueService, publisher: StorePublisher) {
        self.call = call
        self.service = service
        self.publisher = publisher
    }

    func received(_ message: [UInt8]) {
        guard !hasRequest, !isOver else { return }
        hasRequest = true
        do {
            let request = try message.withUnsafeBytes { try RangeRequest(decoding: $0) }
            try RequestCheck.check(request)
            call.span?.begin(.range(request))
            if request.serializable { admit(request) } else { read(request) }
        } catch let error as EtcdError {
            finish(Status(error))
        } catch {
            finish(Status(.internal, "grpc: failed to unmarshal the received message: \(error)"))
        }
    }

    private func read(_ request: RangeRequest) {
        service.batchers.readLinearizably(for: call) { [self] view in
            call.span?.noteReadIndex()
            switch view {
            case .success: admit(request)
            case .failure(let error): finish(Status(error))
            }
        }
    }

    func halfClosed() {}

    func cancelled(_ reason: CancelReason) { end() }

    func writable() { readNext() }

    private func admit(_ request: RangeRequest) {
        service.large.admit(call) { [self] granted in
            (claim, reservation) = (granted, nil)
            if release == nil { begin(request, publisher.latest()) } else { readNext() }
        }
        // A compaction may remove a named revision, so such a range waits with its view.
        if claim == nil, request.revision > 0 { begin(request, publisher.latest()) }
    }

    private func begin(_ request: RangeRequest, _ view: StoreView) {
        guard !isOver else { return }
        do throws(EtcdError) {
            checked = try service.batchers.authority.permitReading(call) { state, caller throws(EtcdError) in
                try Authorisation.keys(state, caller).check(request)
            }.map { ($0, request) }
        } catch {
            return finish(Status(error))
        }
        (source, revision) = ((request, view), view.currentRevision)
        release = ViewRelease(view, service.large)
        diskReads = DiskReads(request, on: view)
        release?.watch(on: call.eventLoop, link: call.followLink()) { [weak self] in
            self?.finish(LargeReads.tooSlow)
        }
        readNext()
    }

    private func readNext() {
        guard !isReading, !isOver, let release else { return }
        if let range, range.isPrepared {
            let step = release.nextStep(
                isWritable: claim != nil && call.isWritable, bytes: range.unwrittenBytes, move: range.move
            ) { [weak self] in
                self?.readNext()
            }
            if step == .copy { copy(range) }
            if step == .end { finish(LargeReads.tooSlow) }
            guard step == .makeChunk else { return }
        } else if !call.isWritable {
            return
        }
        isReading = true
        let (known, source) = (range, source.take())
        var header = service.header
        header.revision = revision
        service.large.threads(for: diskReads).submit { [self, header, diskReads, claim] _ in
            let result = Result { () -> (ChunkedRange, DiskReads, ChunkedRange.Message?) in
                guard let range = try known ?? source.map({ try ChunkedRange($0.request, on: $0.view) }) else {
                    invariantFailure("a stream reads without a range")
                }
                var diskReads = diskReads
                guard let claim else {
                    _ = try range.prepare(&diskReads, newest: publisher.latest())
                    return (range, diskReads, nil)
                }
                let message = try range.nextMessage(
                    header, until: Self.bytesPerChunk, &diskReads, newest: publisher.latest())
                claim.resize(to: max(Self.bytesPerChunk, range.longestPair) + range.mostHeldBytes)
                return (range, diskReads, message)
            }
            call.eventLoop.execute { [self] in take(result) }
        }
    }

    private func copy(_ range: ChunkedRange) {
        isReading = true
        let copy: @Sendable (Int) throws(EtcdError) -> Void = { bytes throws(EtcdError) in _ = try range.copy(bytes) }
        service.large.copyChunk(by: copy, on: call.eventLoop) { [self] error in
            isReading = false
            if let error { finish(Status(error)) } else { readNext() }
        }
    }

    private func take(_ result: Result<(ChunkedRange, DiskReads, ChunkedRange.Message?), any Error>) {
        isReading = false
        guard !isOver else { return }
        do {
            let message: ChunkedRange.Message?
            (range, diskReads, message) = try result.get()
            if let (permit, request) = checked {
                try service.batchers.authority.confirm(permit) { walk throws(EtcdError) in try walk.check(request) }
            }
            guard claim != nil || reserve() else { return dropView() }
            guard let message else { return readNext() }
            release?.noteChunk()
            call.send(parts: message.parts)
            if message.isLast { finish(.ok) } else { readNext() }
        } catch let error as EtcdError {
            finish(Status(error))
        } catch {
            finish(Status(.internal, "\(error)"))
        }
    }

    private func reserve() -> Bool {
        let bytes = range?.mostHeldBytes ?? 0
        reservation?.resize(to: bytes)
        if reservation == nil { reservation = service.large.reservations.take(bytes, for: call.connectionNumber) }
        return reservation != nil
    }

    private func dropView() {
        release.take()?.end()
        (range, source) = (nil, nil)
    }

    private func finish(_ status: Status) {
        guard !isOver else { return }
        end()
        call.finish(status)
    }

    private func end() {
        isOver = true
        dropView()
        (claim, reservation) = (nil, nil)
    }
}
