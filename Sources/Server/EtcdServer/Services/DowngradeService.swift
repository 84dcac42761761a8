import EtcdAPI
import EtcdMemberCore
import EtcdRPC
import SwiftProtobuf

/// `Maintenance.Downgrade`: takes the cluster back to an earlier version.
final class DowngradeService: Sendable {
    private let member: MemberThread

    init(member: MemberThread) {
        self.member = member
    }

    var methods: [String: Method] {
        [EtcdMethod.downgrade.path: .unary { [self] call, message in downgrade(call, message) }]
    }

    private func downgrade(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_DowngradeRequest(serializedBytes: message)
            let action: DowngradeAction
            switch request.action {
            case .validate: action = .validate(request.version)
            case .enable: action = .enable(request.version)
            case .cancel: action = .cancel
            case .UNRECOGNIZED: throw EtcdError(.unknown, "etcdserver: unknown method")
            }
            member.ask(.downgrade(action) { result in call.reply(result) { $0 } })
        }
    }
}
