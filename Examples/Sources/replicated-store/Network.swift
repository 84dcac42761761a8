import EtcdRaft
import EtcdRaftMessages
import NIOCore
import NIOHTTP1
import NIOPosix

/// Reads `IP:PORT`.
func socketAddress(_ text: String) -> SocketAddress? {
    guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[colon...].dropFirst()) else { return nil }
    return try? SocketAddress(ipAddress: String(text[..<colon]), port: Int(port))
}

/// Posts Raft's messages to the other members. It never waits or retries: Raft repeats what matters.
final class Peers {
    private let loop: any EventLoop
    private let ownAddress: String
    private var channels: [String: any Channel] = [:]
    private var dialling: Set<String> = []

    init(loop: any EventLoop, ownAddress: String) {
        self.loop = loop
        self.ownAddress = ownAddress
    }

    /// Returns whether the message is on its way.
    func send(_ message: Message, to address: String?) -> Bool {
        guard let address else { return false }
        guard let channel = channels[address], channel.isActive else {
            dial(address)
            return false
        }
        // Nothing piles up for a member that does not read.
        guard channel.isWritable else { return false }
        let body = message.encoded()
        let head = "POST /raft/\(ownAddress) HTTP/1.1\r\nHost: \(address)\r\nContent-Length: \(body.count)\r\n\r\n"
        channel.writeAndFlush(ByteBuffer(bytes: head.utf8 + body), promise: nil)
        return true
    }

    private func dial(_ address: String) {
        guard let target = socketAddress(address), dialling.insert(address).inserted else { return }
        ClientBootstrap(group: loop).connect(to: target).assumeIsolated().whenComplete { [self] result in
            dialling.remove(address)
            channels[address] = try? result.get()
        }
    }
}

/// Serves clients and other members on one connection.
final class Routes: ChannelInboundHandler {
    typealias InboundIn = NIOHTTPServerRequestFull

    /// The largest request. A snapshot travels in one, so this limits the whole store.
    static let largestBody = 64 << 20

    private let member: Member
    private let work: () -> Void

    init(_ member: Member, then work: @escaping () -> Void) {
        self.member = member
        self.work = work
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let request = unwrapInboundIn(data)
        let body = request.body ?? ByteBuffer()
        let answer: Member.Answer = { [channel = context.channel] status, text in
            let head = HTTPResponseHead(
                version: request.head.version, status: .init(statusCode: status),
                headers: ["Content-Length": "\(text.utf8.count + 1)"])
            channel.write(HTTPServerResponsePart.head(head), promise: nil)
            channel.write(HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(string: text + "\n"))), promise: nil)
            // Later, because the end of a response lets the next request in, and the member may be in the middle of its work.
            channel.eventLoop.execute { channel.writeAndFlush(HTTPServerResponsePart.end(nil), promise: nil) }
        }
        let path = request.head.uri.split(separator: "/", maxSplits: 1).map(String.init)
        let (text, name) = (String(buffer: body), path.count == 2 ? path[1] : "")
        let id = UInt64(name).flatMap { $0 == 0 || LocalThread.isLocal($0) ? nil : $0 }
        switch (request.head.method, path.first, id) {
        case (.GET, "keys", _): member.get(name, answer)
        case (.PUT, "keys", _): member.put(name, text, answer)
        case (.PUT, "members", let id?) where socketAddress(text) != nil:
            member.change(.addNode, id, address: text, answer)
        case (.DELETE, "members", let id?): member.change(.removeNode, id, address: "", answer)
        case (.POST, "raft", _):
            guard let message = try? Message(decoding: Array(body.readableBytesView)) else {
                return answer(400, "no message")
            }
            member.receive(message, from: name)
            answer(200, "OK")
        default: answer(400, "GET or PUT /keys/KEY, PUT /members/ID with IP:PORT, or DELETE /members/ID")
        }
        work()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
