import EtcdClient
import EtcdMessages
import EtcdRPC

extension Status {
    /// The status that a client gets for an upstream error.
    init(_ error: any Error) {
        switch error {
        case let status as Status: self = status
        case let error as EtcdClient.EtcdError:
            self.init(Code(rawValue: error.code.rawValue) ?? .unknown, error.message)
        case is CancellationError: self.init(.cancelled, "context canceled")
        default: self.init(.unknown, "\(error)")
        }
    }

    static let tooManyRequests = Status(.resourceExhausted, EtcdMessages.EtcdError.tooManyRequests.message)
    static let permissionDenied = Status(.permissionDenied, EtcdMessages.EtcdError.permissionDenied.message)

    /// Whether a member rejected the call for a missing or invalid token, or denied permission.
    var refusesAccess: Bool {
        message == Self.permissionDenied.message || EtcdMessages.EtcdError(.unknown, message).isAboutToken
    }

    /// The status formatted as a watch's cancel reason.
    var reason: String { "rpc error: code = \(code.name) desc = \(message)" }
}

extension EtcdClient.EtcdError {
    /// Whether a member would reject every call from the same caller with this error.
    var refusesCaller: Bool { EtcdMessages.EtcdError(.unknown, message).isAboutToken }
}
