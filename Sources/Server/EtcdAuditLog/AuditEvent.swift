/// Something that a client did, as the audit log records it.
package struct AuditEvent: Sendable {
    /// Which part of a call the event is about.
    package enum Stage: String, Sendable {
        /// A call of one request that has ended.
        case call
        /// A request on a stream that says what it is about.
        case request
        /// A request on a stream that was refused, while the stream goes on.
        case refusal
        /// A stream that has ended.
        case end
    }

    /// What a request was about.
    enum About: Sendable {
        /// The encoded request of the event's method. When the event is written, only what the log records is taken
        /// from it, and never values, passwords or tokens.
        case request([UInt8])
        /// An operation on a key.
        case key([UInt8], operation: String)
        case nothing
    }

    package var stage: Stage
    /// Milliseconds since 1970.
    package var time: UInt64
    /// The method, as `/package.Service/Method`; for a request over plain HTTP, its method and its path without keys.
    package var method: String
    let about: About
    /// The client's address.
    package var peer: String
    /// The user in the client's token, if it sent one.
    package var user: String?
    /// The common name in the client's certificate, when it was verified.
    package var certificate: String?
    /// How the call ended, as gRPC names it, or the status of a response over plain HTTP; nil while it has not.
    package var code: String?
    /// Whether the call was refused or failed.
    package var isFailure: Bool
    package var microseconds: Int64

    /// An event of a method's call. If `request` is nil, the event says nothing about it.
    package init(
        _ stage: Stage, time: UInt64, method: String, request: [UInt8]?, peer: String, user: String?,
        certificate: String?, code: String?, microseconds: Int64
    ) {
        self.stage = stage
        self.time = time
        self.method = method
        about = request.map { .request($0) } ?? .nothing
        self.peer = peer
        self.user = user
        self.certificate = certificate
        self.code = code
        isFailure = code.map { $0 != "OK" } ?? false
        self.microseconds = microseconds
    }

    /// A request over plain HTTP that was answered with `status`; it may be about an operation on one key.
    package init(
        time: UInt64, method: String, key: (operation: String, key: [UInt8])?, peer: String, certificate: String?,
        status: Int, microseconds: Int64
    ) {
        stage = .call
        self.time = time
        self.method = method
        about = key.map { .key($0.key, operation: $0.operation) } ?? .nothing
        self.peer = peer
        self.certificate = certificate
        code = "\(status)"
        isFailure = status >= 400
        self.microseconds = microseconds
    }

    /// About how much memory the event takes while it waits.
    var size: Int {
        switch about {
        case .request(let bytes), .key(let bytes, _): bytes.count + 512
        case .nothing: 512
        }
    }

    /// What the event says about the request.
    var subjects: [AuditSubject] {
        switch about {
        case .request(let bytes): AuditSubjects.of(bytes, method: method)
        case .key(let key, let operation): [.keys(operation, key)]
        case .nothing: []
        }
    }
}
