package import EtcdMessages

/// A failed request: the gRPC status code and message, as clients in every language get them.
///
///     do {
///         try await etcd.put("key", "value", lease: lease)
///     } catch EtcdError.leaseNotFound {
///         …
///     }
public struct EtcdError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The gRPC status codes.
    public enum Code: Int, Sendable {
        case cancelled = 1
        case unknown = 2
        case invalidArgument = 3
        case deadlineExceeded = 4
        case notFound = 5
        case alreadyExists = 6
        case permissionDenied = 7
        case resourceExhausted = 8
        case failedPrecondition = 9
        case aborted = 10
        case outOfRange = 11
        case unimplemented = 12
        case `internal` = 13
        case unavailable = 14
        case dataLoss = 15
        case unauthenticated = 16
    }

    /// The kind of error.
    public var code: Code
    /// The message, as etcd words it.
    public var message: String
    /// Whether the request may have been applied, or may still be. If not, it is safe to retry.
    ///
    /// Equality ignores it.
    public internal(set) var mayHaveHappened = false

    /// An error with `code` and `message`.
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }

    package init(_ error: EtcdMessages.EtcdError) {
        self.init(Code(rawValue: error.code.rawValue) ?? .unknown, error.message)
    }

    public var description: String { message }

    public static func == (one: Self, other: Self) -> Bool { one.code == other.code && one.message == other.message }

    public func hash(into hasher: inout Hasher) {
        hasher.combine(code)
        hasher.combine(message)
    }

    /// Whether two errors have the same message. The codes of a few differ between etcd's versions.
    public static func ~= (pattern: EtcdError, error: any Error) -> Bool {
        (error as? EtcdError)?.message == pattern.message
    }
}

extension EtcdError {
    /// The requested revision has been compacted.
    public static let compacted = EtcdError(EtcdMessages.EtcdError.compacted)
    /// The requested revision does not exist yet.
    public static let futureRevision = EtcdError(EtcdMessages.EtcdError.futureRevision)
    /// The database has reached its quota: only reads and deletions succeed until the alarm is disarmed.
    public static let noSpace = EtcdError(EtcdMessages.EtcdError.noSpace)
    /// A write that keeps the value or the lease names a key that does not exist.
    public static let keyNotFound = EtcdError(EtcdMessages.EtcdError.keyNotFound)
    /// A transaction writes one key twice.
    public static let duplicateKey = EtcdError(EtcdMessages.EtcdError.duplicateKey)
    /// A transaction has more operations than the server allows.
    public static let tooManyOperations = EtcdError(EtcdMessages.EtcdError.tooManyOperations)
    /// The request is larger than the server allows.
    public static let requestTooLarge = EtcdError(EtcdMessages.EtcdError.requestTooLarge)
    /// The lease does not exist or has expired.
    public static let leaseNotFound = EtcdError(EtcdMessages.EtcdError.leaseNotFound)
    /// A lease with this ID already exists.
    public static let leaseExists = EtcdError(EtcdMessages.EtcdError.leaseExists)
    /// The cluster has no leader at the moment.
    public static let noLeader = EtcdError(EtcdMessages.EtcdError.noLeader)
    /// The request timed out waiting for a quorum. A write may still be applied.
    public static let timeout = EtcdError(EtcdMessages.EtcdError.timeout)
    /// The user lacks the permission.
    public static let permissionDenied = EtcdError(EtcdMessages.EtcdError.permissionDenied)
    /// The user name or password is wrong.
    public static let authenticationFailed = EtcdError(EtcdMessages.EtcdError.authFailed)
    /// Authentication is not enabled.
    public static let authenticationNotEnabled = EtcdError(EtcdMessages.EtcdError.authNotEnabled)
    /// A user of this name exists.
    public static let userExists = EtcdError(EtcdMessages.EtcdError.userAlreadyExists)
    /// No user has this name.
    public static let userNotFound = EtcdError(EtcdMessages.EtcdError.userNotFound)
    /// A role of this name exists.
    public static let roleExists = EtcdError(EtcdMessages.EtcdError.roleAlreadyExists)
    /// No role has this name.
    public static let roleNotFound = EtcdError(EtcdMessages.EtcdError.roleNotFound)
    /// No member has this ID.
    public static let memberNotFound = EtcdError(EtcdMessages.EtcdError.memberNotFound)
    /// No response arrived within the client's timeout. A write may still be applied.
    public static let deadlineExceeded = EtcdError(.deadlineExceeded, "context deadline exceeded")

    /// No member was reachable for the request, for this reason.
    static func unreached(_ reason: String) -> EtcdError { EtcdError(.unavailable, "\(unreachedText) (\(reason))") }

    private static let unreachedText = "no endpoint took the request in time"

    /// Why no member was reachable, if this is such an error.
    package var reasonOfSilence: String? {
        guard code == .unavailable, message.hasPrefix(Self.unreachedText) else { return nil }
        return String(message.dropFirst(Self.unreachedText.count + 2).dropLast())
    }
    /// The client was closed.
    public static let closed = EtcdError(.cancelled, "the client is closed")
}
