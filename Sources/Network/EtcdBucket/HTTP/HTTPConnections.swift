import EtcdHTTPClient
import EtcdObjectStore
import EtcdTLS
import EtcdTunnel
import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// A request that got no whole response.
struct HTTPFailure: Error {
    var error: ObjectStoreError
    var mayHaveArrived: Bool

    init(_ cause: any Error, from endpoint: Endpoint, mayHaveArrived: Bool) {
        self.mayHaveArrived = mayHaveArrived
        if cause is CancellationError {
            error = .cancelled
        } else if let known = cause as? ObjectStoreError {
            error = known
        } else if let refusal = cause as? TunnelRefusal {
            error = ObjectStoreError(
                [403, 407].contains(refusal.status) ? .permanent : .transient,
                "\(refusal); check HTTPS_PROXY and NO_PROXY", isSilence: refusal.status >= 500)
        } else if let failure = ClientTLS.Failure(cause) {
            // A connection that is cut during the handshake is a TLS error, too.
            let isSetting = cause is TLSError || failure.description.contains("x509")
            error = ObjectStoreError(
                isSetting ? .permanent : .transient,
                "\(endpoint.authority): \(failure)" + (isSetting ? "; check the endpoint and AWS_CA_BUNDLE" : ""),
                isSilence: !isSetting)
        } else {
            error = ObjectStoreError(
                .transient, "\(endpoint.authority): \(Self.reason(cause))", isSilence: true)
        }
    }

    private static func reason(_ error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError:
            error.connectionErrors.first.map { reason($0.error) } ?? "the host's name cannot be resolved"
        case let error as IOError: String(cString: strerror(error.errnoCode))
        case ChannelError.connectTimeout: "timeout while connecting"
        case HTTPParserError.invalidEOFState: "the server closed the connection within a response"
        case is HTTPParserError: "the response is not HTTP; check the endpoint's scheme and port"
        default: "\(error)"
        }
    }
}

/// Blocking HTTP/1.1 requests, on connections that are kept alive.
final class HTTPConnections: Sendable {
    fileprivate struct Connection: Sendable {
        let endpoint: Endpoint
        let http: HTTPConnection
        var lastUse = ContinuousClock.now

        func close() { http.close() }
    }

    /// A backup has a few threads at most.
    private static let idleLimit = 4
    /// Servers and NAT gateways drop idle connections, some silently.
    private static let idleTimeout = Duration.seconds(15)
    private static let connectTimeout = TimeAmount.seconds(5)

    private let tls = ClientTLS()
    private let caBundle: String?
    private let timeout: Duration
    private let proxies: Proxies
    private let idle = Mutex<[Connection]>([])
    /// Where the last response came from. It is good for one new connection, which must respond in its turn.
    private let healthy = Mutex<SocketAddress?>(nil)

    init(caBundle: String?, timeout: Duration, proxies: Proxies = Proxies()) {
        self.proxies = proxies
        self.caBundle = caBundle
        self.timeout = timeout
    }

    deinit { closeIdle() }

    /// The next request looks the name up again, and goes to its next address.
    func closeIdle() {
        healthy.withLock { $0 = nil }
        for connection in idle.withLock({ exchange(&$0, with: []) }) { connection.close() }
    }

    /// Returns when the head of the response is there.
    func send(
        _ head: HTTPRequestHead, body: [UInt8], to endpoint: Endpoint, isRepeated: Bool = false,
        cancellation: Cancellation
    ) throws(HTTPFailure) -> HTTPResponse {
        let connection: Connection
        do {
            guard !cancellation.isCancelled else { throw CancellationError() }
            let proxy = try proxies.proxy(for: endpoint)
            connection = try reuse(endpoint) ?? connect(endpoint, through: proxy, cancellation)
        } catch {
            throw HTTPFailure(error, from: endpoint, mayHaveArrived: false)
        }
        connection.http.send(head, body: body, isRepeated: isRepeated)
        let first = try connection.fetch(cancellation)
        healthy.withLock { $0 = connection.http.address }
        return HTTPResponse(first, connection, pool: self, cancellation: cancellation)
    }

    private func reuse(_ endpoint: Endpoint) throws -> Connection? {
        while let connection = idle.withLock({ $0.popLast() }) {
            if connection.endpoint == endpoint, connection.lastUse.duration(to: .now) < Self.idleTimeout,
                try connection.http.isReusable.wait()
            {
                return connection
            }
            connection.close()
        }
        return nil
    }

    fileprivate func keep(_ connection: Connection) {
        var connection = connection
        connection.lastUse = .now
        idle.withLock { idle in
            idle.append(connection)
            if idle.count > Self.idleLimit { idle.removeFirst().close() }
        }
    }

    private func connect(_ endpoint: Endpoint, through proxy: Proxies.Proxy?, _ cancellation: Cancellation) throws
        -> Connection
    {
        var settings = TLSSettings()
        settings.trustedCAFile = caBundle ?? ""
        let securing =
            endpoint.isSecure
            ? try tls.dialling(endpoint.host, settings: settings, texts: [:], protocols: ["http/1.1"]) : nil
        let server = proxy.map { Endpoint(isSecure: false, host: $0.host, port: $0.port) } ?? endpoint
        let route = HTTPRoute(
            to: .host(endpoint.host, port: endpoint.port), tls: securing,
            through: proxy.map { ($0, nil) })
        let connecting = route.connect(
            timeout: Self.connectTimeout, awaitsLookup: true, healthy: healthy.withLock { $0.take() },
            stallTimeout: timeout)
        do {
            return Connection(endpoint: endpoint, http: try cancellation.wait(for: connecting))
        } catch {
            connecting.whenSuccess { $0.close() }
            throw HTTPFailure(error, from: server, mayHaveArrived: false).error
        }
    }
}

extension Proxies {
    func proxy(for endpoint: Endpoint) throws(ObjectStoreError) -> Proxy? {
        switch Result(catching: { try proxy(for: endpoint.host, port: endpoint.port, isSecure: endpoint.isSecure) }) {
        case .success(let found) where (found?.scheme ?? .http) == .http: return found
        default:
            let name = endpoint.isSecure ? "HTTPS_PROXY" : "HTTP_PROXY"
            throw ObjectStoreError(.permanent, "\(name) must be http://[user:password@]host[:port]")
        }
    }
}

extension HTTPConnections.Connection {
    func fetch(_ cancellation: Cancellation) throws(HTTPFailure) -> HTTPConnection.Arrival {
        do {
            return try cancellation.wait(for: http.fetch())
        } catch {
            close()
            // After a timeout or a cancellation, a request that waits for the handshake could still leave.
            let isOver = ClientTLS.Failure(error) != nil || error is TunnelRefusal
            let hasSent = (try? http.hasSent.wait()) ?? true
            throw HTTPFailure(error, from: endpoint, mayHaveArrived: hasSent || !isOver)
        }
    }
}

/// A response whose body is read as it is asked for.
final class HTTPResponse {
    /// Ten times a list of 1,000 usual keys, and enough for 1,000 of the longest, escaped.
    static let documentLimit = 4 << 20
    /// S3 sends white space while it assembles a large object, which may take minutes.
    private static let documentTimeout = Duration.seconds(900)
    private static let chunkLimit = 1 << 20

    let status: Int
    let headers: HTTPHeaders
    private var unread: ArraySlice<UInt8>
    /// Nil once all has arrived.
    private var connection: HTTPConnections.Connection?
    private let endpoint: Endpoint
    private let pool: HTTPConnections
    private let cancellation: Cancellation

    fileprivate init(
        _ first: HTTPConnection.Arrival, _ connection: HTTPConnections.Connection, pool: HTTPConnections,
        cancellation: Cancellation
    ) {
        status = Int(first.head?.status.code ?? 0)
        headers = first.head?.headers ?? [:]
        unread = first.body[...]
        endpoint = connection.endpoint
        self.pool = pool
        self.cancellation = cancellation
        if first.isComplete { pool.keep(connection) } else { self.connection = connection }
    }

    deinit { connection?.close() }

    /// Nil at the end.
    func read() throws(HTTPFailure) -> [UInt8]? {
        while unread.isEmpty {
            guard let connection else { return nil }
            let arrival = try connection.fetch(cancellation)
            unread = arrival.body[...]
            if arrival.isComplete {
                self.connection = nil
                pool.keep(connection)
            }
        }
        defer { unread = unread.dropFirst(Self.chunkLimit) }
        return Array(unread.prefix(Self.chunkLimit))
    }

    /// The whole body.
    func document() throws(HTTPFailure) -> [UInt8] {
        let deadline = ContinuousClock.now + Self.documentTimeout
        var body: [UInt8] = []
        while let chunk = try read() {
            body += chunk
            guard body.count <= Self.documentLimit, .now < deadline else {
                throw HTTPFailure(
                    HTTPConnection.Broken(description: "the response does not end"), from: endpoint,
                    mayHaveArrived: true)
            }
        }
        return body
    }
}
