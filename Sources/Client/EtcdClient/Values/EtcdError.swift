package import EtcdMessages

/// Why etcd refused a request or did not answer: the code of gRPC and the text, as clients of all languages get them.
///
///     do {
///         try await etcd.put("key", "value", lease: lease)
///     } catch EtcdError.leaseNotFound {
///         …
///     }
public struct EtcdError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The codes of gRPC.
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
    /// What went wrong, in etcd's words.
    public var message: String
    /// Whether the request may have been carried out, or may still be. If not, it is safe to make it again.
    ///
    /// It takes no part in comparisons of errors.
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

    /// Whether two errors have the same text. The codes of a few differ between etcd's versions.
    public static func ~= (pattern: EtcdError, error: any Error) -> Bool {
        (error as? EtcdError)?.message == pattern.message
    }
}

extension EtcdError {
    /// The revision asked for has been compacted away.
    public static let compacted = EtcdError(EtcdMessages.EtcdError.compacted)
    /// The revision asked for does not exist yet.
    public static let futureRevision = EtcdError(EtcdMessages.EtcdError.futureRevision)
    /// The store is at its quota: only reads and deletions pass until the alarm is taken back.
    public static let noSpace = EtcdError(EtcdMessages.EtcdError.noSpace)
    /// A write that keeps the value or the lease names a key that does not exist.
    public static let keyNotFound = EtcdError(EtcdMessages.EtcdError.keyNotFound)
    /// A transaction writes one key twice.
    public static let duplicateKey = EtcdError(EtcdMessages.EtcdError.duplicateKey)
    /// A transaction has more operations than the server takes.
    public static let tooManyOperations = EtcdError(EtcdMessages.EtcdError.tooManyOperations)
    /// The request is larger than the server takes.
    public static let requestTooLarge = EtcdError(EtcdMessages.EtcdError.requestTooLarge)
    /// The lease does not exist, or no more.
    public static let leaseNotFound = EtcdError(EtcdMessages.EtcdError.leaseNotFound)
    /// A lease with this number exists.
    public static let leaseExists = EtcdError(EtcdMessages.EtcdError.leaseExists)
    /// The cluster has no leader at the moment.
    public static let noLeader = EtcdError(EtcdMessages.EtcdError.noLeader)
    /// The quorum did not answer in time. A write may still be carried out.
    public static let timeout = EtcdError(EtcdMessages.EtcdError.timeout)
    /// The user may not do this.
    public static let permissionDenied = EtcdError(EtcdMessages.EtcdError.permissionDenied)
    /// Name and password do not match.
    public static let authenticationFailed = EtcdError(EtcdMessages.EtcdError.authFailed)
    /// Users and passwords are not in use.
    public static let authenticationNotEnabled = EtcdError(EtcdMessages.EtcdError.authNotEnabled)
    /// A user of this name exists.
    public static let userExists = EtcdError(EtcdMessages.EtcdError.userAlreadyExists)
    /// No user has this name.
    public static let userNotFound = EtcdError(EtcdMessages.EtcdError.userNotFound)
    /// A role of this name exists.
    public static let roleExists = EtcdError(EtcdMessages.EtcdError.roleAlreadyExists)
    /// No role has this name.
    public static let roleNotFound = EtcdError(EtcdMessages.EtcdError.roleNotFound)
    /// No member has this number.
    public static let memberNotFound = EtcdError(EtcdMessages.EtcdError.memberNotFound)
    /// The answer did not come within the client's timeout. A write may still be carried out.
    public static let deadlineExceeded = EtcdError(.deadlineExceeded, "context deadline exceeded")

    /// No member could be had for the request, for this reason.
    static func unreached(_ reason: String) -> EtcdError { EtcdError(.unavailable, "\(unreachedText) (\(reason))") }

    private static let unreachedText = "no endpoint took the request in time"

    /// Why no member could be had for the request, if that is what the error says.
    package var reasonOfSilence: String? {
        guard code == .unavailable, message.hasPrefix(Self.unreachedText) else { return nil }
        return String(message.dropFirst(Self.unreachedText.count + 2).dropLast())
    }
    /// The client was closed.
    public static let closed = EtcdError(.cancelled, "the client is closed")
}
