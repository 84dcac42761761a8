import EtcdAPI
import EtcdRPC
import Synchronization

/// Guards calls that require a member with a leader (metadata `hasleader: true`, which etcd's clients call
/// `WithRequireLeader`). ``LeaderAbsence`` says when they are refused and when open streams end.
final class LeaderRequirement: Sendable {
    private struct State {
        var streams: [UInt64: Entry] = [:]
        var lastStream: UInt64 = 0
        var absence: LeaderAbsence
    }

    private struct Entry {
        weak var stream: LeaderBoundStream?
    }

    private let state: Mutex<State>
    /// ``LeaderAbsence/takesCalls``, which every call reads.
    private let isOpen = Atomic(false)

    init(electionMilliseconds: Int64) {
        state = Mutex(State(absence: LeaderAbsence(electionMilliseconds: electionMilliseconds)))
    }

    /// `method`, which refuses calls that require a leader while there is none.
    func guarding(_ method: Method) -> Method {
        switch method {
        case .unary(let body):
            return .unary { [self] call, message in
                if !takesCalls && Self.isAsked(call.metadata) {
                    call.fail(Status(.noLeader))
                } else {
                    body(call, message)
                }
            }
        case .stream(let open):
            return .stream { [self] call in
                guard Self.isAsked(call.metadata) else { return open(call) }
                guard takesCalls else {
                    call.finish(Status(.noLeader))
                    return RefusedStream()
                }
                return bind(open(call), call)
            }
        }
    }

    /// Records at `now` whether there is a leader; called at every tick and every change of the leader.
    func note(hasLeader: Bool, leaderEnded: Bool, now: Int64) {
        let ended = state.withLock { state -> [LeaderBoundStream] in
            state.absence.note(hasLeader: hasLeader, leaderEnded: leaderEnded, now: now)
            isOpen.store(state.absence.takesCalls, ordering: .relaxed)
            guard state.absence.endsStreams, !state.streams.isEmpty else { return [] }
            defer { state.streams = [:] }
            return state.streams.values.compactMap(\.stream)
        }
        for stream in ended { stream.endWithoutLeader() }
    }

    private func bind(_ handler: any StreamHandler, _ call: StreamCall) -> LeaderBoundStream {
        let id = state.withLock { state in
            state.lastStream += 1
            return state.lastStream
        }
        let stream = LeaderBoundStream(handler, call: call) { [self] in state.withLock { $0.streams[id] = nil } }
        state.withLock { $0.streams[id] = Entry(stream: stream) }
        return stream
    }

    private var takesCalls: Bool { isOpen.load(ordering: .relaxed) }

    private static func isAsked(_ metadata: Metadata) -> Bool { metadata.first("hasleader") == "true" }
}

/// A stream that ends after a long time without a leader.
///
/// Used only on its event loop, except for ``endWithoutLeader()``.
private final class LeaderBoundStream: StreamHandler, @unchecked Sendable {
    private let inner: any StreamHandler
    private let call: StreamCall
    private let forget: @Sendable () -> Void
    private var isOver = false

    init(_ inner: any StreamHandler, call: StreamCall, forget: @escaping @Sendable () -> Void) {
        self.inner = inner
        self.call = call
        self.forget = forget
    }

    deinit { forget() }

    func received(_ message: [UInt8]) { if !isOver { inner.received(message) } }
    func halfClosed() { if !isOver { inner.halfClosed() } }
    func writable() { if !isOver { inner.writable() } }

    func cancelled(_ reason: CancelReason) {
        guard !isOver else { return }
        isOver = true
        inner.cancelled(reason)
    }

    /// May be called from any thread.
    func endWithoutLeader() {
        call.eventLoop.execute { [self] in
            guard !isOver, !call.isCancelled else { return }
            let status = Status(.noLeader)
            cancelled(.refused(status))
            call.finish(status)
        }
    }
}

/// A stream that was refused when it was opened.
final class RefusedStream: StreamHandler {
    func received(_ message: [UInt8]) {}
    func halfClosed() {}
    func cancelled(_ reason: CancelReason) {}
    func writable() {}
}
