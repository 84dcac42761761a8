import EtcdTunnel
import TestSupport
import Testing

@Suite struct ProxyHandshakeTests {
    private func handshake(_ url: String, to host: String = "a") throws -> ProxyHandshake {
        let proxies = Proxies { $0 == "HTTPS_PROXY" ? url : nil }
        return ProxyHandshake(
            try #require(try proxies.proxy(for: host, port: 2380, isSecure: true)), to: host, port: 2380)
    }

    /// What it does about `response`, which arrives byte by byte.
    private func steps(_ handshake: inout ProxyHandshake, _ response: [UInt8]) -> [ProxyHandshake.Step] {
        response.map { handshake.receive([$0]) }.filter { $0 != .wait }
    }

    @Test(
        arguments: [
            ("a", [3, 1, 97]), ("192.0.2.1", [1, 192, 0, 2, 1]), ("::2", [4] + [UInt8](repeating: 0, count: 15) + [2]),
        ] as [(String, [UInt8])])
    func socksWithALogin(host: String, address: [UInt8]) throws {
        var socks = try handshake("socks5h://u:%3A@p", to: host)
        #expect(socks.greeting == [5, 2, 0, 2])
        #expect(steps(&socks, [5, 2]) == [.send([1, 1, 117, 1, 58])])
        #expect(steps(&socks, [1, 0]) == [.send([5, 1, 0] + address + [9, 76])])
        #expect(steps(&socks, [5, 0, 0] + address + [0, 0]) == [.open([])])
    }

    @Test func aServerMaySpeakBeforeTheClient() throws {
        var connect = try handshake("p")
        #expect(connect.receive("HTTP/1.1 100 x\r\n\r\nHTTP/1.0 200 x\r\n\r\n!".utf8) == .open([33]))
    }

    @Test(
        arguments: [
            ("socks5://p", [5, 2], "it needs a user and password"), ("socks5://p", [5, 255], "SOCKS code 255"),
            ("socks5://p", Array("HT".utf8), "its response is not SOCKS 5"),
            ("p", Array("HTTP/1.1 403 x\r\n\r\n".utf8), "status 403"),
            ("p", [UInt8](repeating: 0, count: 70_000), "its response is not HTTP"),
        ] as [(String, [UInt8], String)])
    func refusals(url: String, response: [UInt8], reason: String) throws {
        var one = try handshake(url)
        guard case .refused(let refusal) = one.receive(response) else { throw Unrefused() }
        #expect(refusal.description.hasSuffix(": \(reason)"))
    }

    private struct Unrefused: Error {}

    /// Whatever a proxy says, it opens only after the request for the server was sent.
    @Test func fuzzedResponses() throws {
        var random = SplitMix64(seed: 1928)
        for _ in 0..<2_000 {
            var (socks, hasAsked) = (try handshake("socks5://u:p@p"), false)
            dialogue: for _ in 0..<12 {
                let pieces: [[UInt8]] = [[5, 0], [5, 2], [1, 0], [0], [3], [4], [255], [0, 1, 0, 0, 0]]
                switch socks.receive(pieces.randomElement(using: &random)!) {
                case .wait: continue
                case .send(let bytes): hasAsked = bytes.first == 5
                case .open:
                    try #require(hasAsked)
                    break dialogue
                case .refused: break dialogue
                }
            }
        }
    }
}
