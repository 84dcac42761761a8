import EtcdClient
import Foundation
import Synchronization
import Testing

/// Hands connections on to the cluster's first endpoint, and fails when it is told to.
final class Relay: Sendable {
    enum Mode {
        case working
        /// Requests arrive, and their answers are lost.
        case losingAnswers
        /// Requests are lost.
        case losingRequests
        /// Connections are closed at once.
        case down
    }

    private struct State {
        var mode = Mode.working
        var sockets: [Int32] = []
        var lostBytes = 0
    }

    private let state = Mutex(State())
    private let listener: Int32
    private let configuration: Etcd.Configuration

    /// How many bytes were lost since the mode was set.
    var lostBytes: Int { state.withLock(\.lostBytes) }

    init() throws {
        let first = try #require(Scenario.endpoints?.split(separator: ",").first)
        let target = try #require(Int(first.split(separator: ":").last ?? ""))
        let listener = Self.makeSocket()
        self.listener = listener
        var port = 0
        let results = [
            Self.withAddress(&port) { bind(listener, $0, $1.pointee) }, listen(listener, 16),
            Self.withAddress(&port) { getsockname(listener, $0, $1) },
        ]
        try #require(results == [0, 0, 0])
        var configuration = try Scenario.configuration()
        configuration.endpoints = try Etcd.Endpoint.list(
            "\(first.hasPrefix("https:") ? "https" : "http")://127.0.0.1:\(port)")
        self.configuration = configuration
        signal(SIGPIPE, SIG_IGN)
        Thread.detachNewThread { [self] in
            while case let near = accept(listener, nil, nil), near >= 0 { connect(near, to: target) }
            close(listener)
        }
    }

    /// A client that talks through the relay.
    func client(in namespace: String) throws -> Etcd { try Etcd(configuration).namespace(namespace) }

    /// Present connections go on in a mode that loses something, and are closed in any other.
    func set(_ mode: Mode) {
        state.withLock { state in
            (state.mode, state.lostBytes) = (mode, 0)
            if mode == .working || mode == .down { for socket in state.sockets { shutdown(socket, Int32(SHUT_RDWR)) } }
        }
    }

    func stop() {
        set(.down)
        shutdown(listener, Int32(SHUT_RDWR))
    }

    private func connect(_ near: Int32, to target: Int) {
        let far = Self.makeSocket()
        var port = target
        guard Self.withAddress(&port, { Foundation.connect(far, $0, $1.pointee) }) == 0,
            state.withLock({ state in
                if state.mode != .down { state.sockets += [near, far] }
                return state.mode != .down
            })
        else {
            close(near)
            close(far)
            return
        }
        Thread.detachNewThread { [self] in
            let done = DispatchSemaphore(value: 0)
            Thread.detachNewThread { [self] in
                pump(far, near, losingIn: .losingAnswers)
                done.signal()
            }
            pump(near, far, losingIn: .losingRequests)
            done.wait()
            state.withLock { $0.sockets.removeAll { $0 == near || $0 == far } }
            close(near)
            close(far)
        }
    }

    private func pump(_ source: Int32, _ target: Int32, losingIn mode: Mode) {
        var buffer = [UInt8](repeating: 0, count: 65_536)
        while case let count = recv(source, &buffer, 65_536, 0), count > 0 {
            let isLost = state.withLock { state in
                if state.mode == mode { state.lostBytes += count }
                return state.mode == mode
            }
            if !isLost { send(target, buffer, count, 0) }
        }
        shutdown(target, Int32(SHUT_RDWR))
    }

    private static func makeSocket() -> Int32 {
        #if canImport(Glibc)
            socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        #else
            socket(AF_INET, SOCK_STREAM, 0)
        #endif
    }

    /// Calls `body` with `port` on loopback, and takes over the port that it leaves there.
    private static func withAddress(
        _ port: inout Int, _ body: (UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32
    ) -> Int32 {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(port).bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let result = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, &length) }
        }
        port = Int(UInt16(bigEndian: address.sin_port))
        return result
    }
}

/// One namespace, seen directly and through a relay.
final class RelayedCluster: Sendable {
    let relay: Relay
    let direct: Etcd
    let relayed: Etcd

    init() throws {
        let namespace = "scenarios/\(UUID().uuidString)/"
        relay = try Relay()
        direct = try Etcd(Scenario.configuration()).namespace(namespace)
        relayed = try relay.client(in: namespace)
    }

    deinit { relay.stop() }
}

/// Returns when `condition` holds.
func eventually(_ condition: () async throws -> Bool) async throws {
    while try await !condition() { try await Task.sleep(for: .milliseconds(5)) }
}

extension Etcd {
    /// Returns when there are `count` keys with `prefix`.
    func waitForKeys(_ count: Int, below prefix: String) async throws {
        try await eventually { try await self.count(.prefix(prefix)) == count }
    }
}
