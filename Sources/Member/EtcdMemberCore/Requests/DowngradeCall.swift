import EtcdAPI
import EtcdApplier
import EtcdInvariants
import EtcdMembership
import SwiftProtobuf

/// A client's downgrade request, with the target version as text.
package enum DowngradeAction: Sendable {
    case validate(String)
    case enable(String)
    case cancel
}

/// A ``DowngradeAction`` on its way through its checks and the log.
struct DowngradeCall {
    enum State {
        case new
        /// The checks need the version and the downgrade target that all members agree on.
        case caughtUp(EtcdError?)
        case applied(Applier.Reply)
    }

    let action: DowngradeAction
    let reply: MemberRequest.Reply<Result<[UInt8], EtcdError>>
    var state = State.new

    /// - Parameter refusal: why requests for the log are refused now.
    func advance(_ own: PublishedAttributes, refusal: EtcdError?, _ context: inout LoopContext) {
        do throws(EtcdError) {
            switch state {
            // The core times the read out, with the errors that a client's would get.
            case .new: context.add(.read(deadline: .max) { next(.caughtUp($0)) })
            case .caughtUp(nil):
                let core = context.core
                let target = try checkedTarget(core)
                if case .validate = action { return context.answer(reply, .success(Self.validResponse(core))) }
                if let refusal { throw refusal }
                let id = core.nextRequestID()
                context.add(.propose(core.downgradeEntry(target, id: id, own), id: id) { next(.applied($0)) })
            case .applied(.message(let response)): context.answer(reply, .success(response))
            case .caughtUp(let error?), .applied(.failure(let error)): throw error
            case .applied(.chunked), .applied(.whenCompacted), .applied(.storeV2): throw .answerOfAnotherKind
            }
        } catch {
            context.answer(reply, .failure(error))
        }
    }

    private func next(_ state: State) -> LoopAction {
        .downgrade(DowngradeCall(action: action, reply: reply, state: state))
    }

    /// Nil ends the downgrade in progress.
    private func checkedTarget(_ core: MemberCore) throws(EtcdError) -> ClusterVersion? {
        switch action {
        case .validate(let version), .enable(let version): return try core.checkDowngrade(to: version)
        case .cancel:
            guard core.applier.cluster.downgradeTarget != nil else { throw .noInflightDowngrade }
            return nil
        }
    }

    private static func validResponse(_ core: MemberCore) -> [UInt8] {
        var response = Etcdserverpb_DowngradeResponse()
        response.header = Etcdserverpb_ResponseHeader(core.header)
        response.version = core.clusterVersion?.series ?? ""
        guard let bytes: [UInt8] = try? response.serializedBytes() else {
            invariantFailure("a header and a version do not encode")
        }
        return bytes
    }
}
