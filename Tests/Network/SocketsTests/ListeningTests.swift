import Foundation
import NIOCore
import NIOPosix
import Testing

@testable import EtcdSockets

@Suite struct ListeningTests {
    /// How many connections may wait at a listening socket: Linux tells it in the place of `tcpi_sacked`.
    private func queueLength(_ descriptor: CInt) -> Int {
        var information = [UInt32](repeating: 0, count: 64)
        var size = socklen_t(information.count * 4)
        guard getsockopt(descriptor, Int32(IPPROTO_TCP), TCP_INFO, &information, &size) == 0 else { return -1 }
        return Int(information[7])
    }

    @Test func asManyConnectionsWaitAsTheSystemAllows() async throws {
        let allowed = try String(contentsOfFile: "/proc/sys/net/core/somaxconn", encoding: .utf8)
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        let isBound = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
            }
        }
        #expect(isBound)
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let channel = try await ServerBootstrap(group: group).accept(from: descriptor).get()
        #expect(queueLength(descriptor) == Int(allowed.trimmingCharacters(in: .whitespacesAndNewlines)))
        try await channel.close()
        try await group.shutdownGracefully()
    }

    @Test(arguments: [
        ("::ffff:10.1.2.3", "10.1.2.3"), ("10.1.2.3", "10.1.2.3"), ("::1", "::1"), ("::ffff:0:1:2", "::ffff:0:1:2"),
    ])
    func anAddressOfIPv4IsShownAsOne(address: String, host: String) throws {
        #expect(try SocketAddress(ipAddress: address, port: 1).plainHost == host)
    }
}
