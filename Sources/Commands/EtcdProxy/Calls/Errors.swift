import EtcdClient
import EtcdMessages
import EtcdRPC

extension Status {
    /// What a client hears of an error that came from the cluster.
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

    /// Whether a member has refused for want of a good token or of a permission.
    var refusesAccess: Bool {
        message == Self.permissionDenied.message || EtcdMessages.EtcdError(.unknown, message).isAboutToken
    }

    /// As the reason of a watch's end is written.
    var reason: String { "rpc error: code = \(code.name) desc = \(message)" }
}

extension EtcdClient.EtcdError {
    /// Whether a member answers every call of the same caller so.
    var refusesCaller: Bool { EtcdMessages.EtcdError(.unknown, message).isAboutToken }
}
