import Crypto
import EtcdAPI
import EtcdAuth
import EtcdBackend
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics
import EtcdRPC
import EtcdThreads
import FoundationEssentials
import NIOCore
import SwiftProtobuf

/// `Maintenance.Snapshot`: the whole backend file, then its SHA-256.
final class SnapshotHandler: StreamHandler, @unchecked Sendable {
    /// Bytes of the file in one message, as etcd sends them.
    private static let chunkBytes = 32 * 1024

    /// Snapshots that may be sent at once, half of them on one connection; each pins the file's pages of its moment and has a thread.
    static let runningLimit = 256

    /// The timeout for a client to read the chunks already sent. Meanwhile none of the file's pages can be reused, so
    /// the file grows with each write. Even a client that writes to a very slow disk reads a few chunks a second.
    private static let timeouts = ResponseTimeout.Limits(chunk: .minutes(10))

    private let call: StreamCall
    private let member: MemberThread
    private let authority: Authority
    /// The caller that gets the snapshot, and the auth state that last allowed it. On the event loop.
    private var claim: (holder: Authority.Holder?, state: AuthState)?
    private let running: SharedBudget
    private let durations: Histogram
    private var hasBegun = false
    private var isOver = false
    /// Lets the reading thread send one more chunk, or end when the stream is gone.
    private let permits = ChunkPermits()
    private var waiting: ResponseTimeout?

    init(
        call: StreamCall, member: MemberThread, authority: Authority, running: SharedBudget, durations: Histogram
    ) {
        self.authority = authority
        self.durations = durations
        self.call = call
        self.member = member
        self.running = running
    }

    func received(_ message: [UInt8]) {
        guard !hasBegun, !isOver else { return }
        guard (try? Etcdserverpb_SnapshotRequest(serializedBytes: message)) != nil else {
            end(Status(.internal, "grpc: failed to unmarshal the received message"))
            return
        }
        hasBegun = true
        do throws(EtcdError) {
            claim = try authority.holder(of: call) { state, caller throws(EtcdError) in try state.requireRoot(caller) }
        } catch {
            return end(Status(error))
        }
        call.wait(for: 1, of: running) { [self] in begin($0) }
    }

    private func begin(_ slot: SharedBudget.Claim) {
        member.ask(
            .database { [self] copy in
                let (snapshot, version) = (copy.snapshot, copy.storageVersion?.description ?? "")
                // A slow client would hold one of the readers for long, so each snapshot has a thread of its own.
                if !ServiceThread.detach("etcd-snapshot", { [self] in run(snapshot, version, slot) }) {
                    end(Status(.resourceExhausted, "etcdserver: cannot start a thread for the snapshot"))
                }
            })
    }

    func halfClosed() {
        if !hasBegun { end(Status(.internal, "grpc: a snapshot's stream ended before its request")) }
    }

    func cancelled(_ reason: CancelReason) {
        isOver = true
        waiting?.end()
        permits.close()
    }

    func writable() { permits.open() }

    private func run(_ snapshot: Result<BackendSnapshot, any Error>, _ version: String, _ slot: SharedBudget.Claim) {
        defer { withExtendedLifetime(slot) {} }
        do {
            let start = Clock.nanoseconds
            let snapshot = try snapshot.get()
            var digest = SHA256()
            var remaining = UInt64(snapshot.size)
            try snapshot.write { bytes in
                var rest = bytes
                while !rest.isEmpty {
                    let chunk = UnsafeRawBufferPointer(rebasing: rest.prefix(Self.chunkBytes))
                    rest = UnsafeRawBufferPointer(rebasing: rest.dropFirst(chunk.count))
                    digest.update(bufferPointer: chunk)
                    remaining -= min(remaining, UInt64(chunk.count))
                    try send([UInt8](chunk), remaining: remaining, version)
                }
            }
            try send(Array(digest.finalize()), remaining: 0, version)
            durations.observe(nanoseconds: Clock.nanoseconds - start)
            end(.ok)
        } catch is ChunkPermits.Closed {
            return
        } catch {
            end(Status(.unknown, "\(error)"))
        }
    }

    private func send(_ chunk: [UInt8], remaining: UInt64, _ version: String) throws {
        try permits.wait()
        var response = Etcdserverpb_SnapshotResponse()
        response.blob = Data(chunk)
        response.remainingBytes = remaining
        response.version = version
        let message: [UInt8] = try response.serializedBytes()
        call.eventLoop.execute { [self] in
            guard !isOver else { return }
            do throws(EtcdError) {
                try checkAccess()
            } catch {
                permits.close()
                return end(Status(error))
            }
            if let waiting { waiting.note() } else { watch() }
            call.send(message)
            if call.isWritable { permits.open() }
        }
    }

    /// Throws if the caller has lost the permission since the snapshot began, so that it gets no more of it.
    private func checkAccess() throws(EtcdError) {
        guard authority.isEnabled, let claim else { return }
        let state = authority.publisher.latest
        guard state !== claim.state else { return }
        // While auth was disabled, the caller was not identified.
        let holder = claim.state.isEnabled ? claim.holder : try authority.holder(of: call) { _, _ in }.holder
        try state.requireRoot(try Authority.caller(holder, in: state))
        self.claim = (holder, state)
    }

    private func watch() {
        waiting = ResponseTimeout(call.eventLoop, Self.timeouts) { [weak self] in
            self?.permits.close()
            self?.end(LargeReads.tooSlow)
        }
    }

    private func end(_ status: Status) {
        call.eventLoop.execute { [self] in
            guard !isOver else { return }
            isOver = true
            waiting?.end()
            call.finish(status)
        }
    }
}
