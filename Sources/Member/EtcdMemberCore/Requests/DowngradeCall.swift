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
        /// Whether a member reads the v2 request that sets the version to 3.4.
        indirect case heard(from: Member, Errand.Outcome, unasked: [Member])
        case applied(Applier.Reply)
    }

    let action: DowngradeAction
    let reply: MemberRequest.Reply<Result<[UInt8], EtcdError>>
    var state = State.new

    /// - Parameter refusal: why requests for the log are refused now.
    func advance(_ own: PublishedAttributes, refusal: EtcdError?, _ context: inout LoopContext) {
        do throws(EtcdError) {
            switch state {
            // Raft's owner times the read out, with the errors that a client's would get.
            case .new: context.add(.read(deadline: .max) { next(.caughtUp($0)) })
            case .caughtUp(nil): try proceed(unasked: context.otherMembers, own, refusal, &context)
            case .heard(_, .readsStoreV2(true), let unasked): try proceed(unasked: unasked, own, refusal, &context)
            case .heard(_, .readsStoreV2(false), _): throw .invalidDowngradeTargetVersion
            case .heard(let member, _, _):
                throw EtcdError(
                    .failedPrecondition,
                    "etcdserver: the member \(Identity.text(member.id)) does not respond; a downgrade to 3.4 needs all members"
                )
            case .applied(.message(let response)): context.answer(reply, .success(response))
            case .caughtUp(let error?), .applied(.failure(let error)): throw error
            case .applied(.chunked), .applied(.whenCompacted), .applied(.storeV2): throw .answerOfAnotherKind
            }
        } catch {
            context.answer(reply, .failure(error))
        }
    }

    /// Members of etcd 3.6 and later cannot follow to 3.4, so for that target each member is asked first.
    private func proceed(
        unasked: [Member], _ own: PublishedAttributes, _ refusal: EtcdError?, _ context: inout LoopContext
    ) throws(EtcdError) {
        let target = try checkedTarget(context.clusterEntries)
        if target == .oldestTarget, let member = unasked.first {
            let rest = Array(unasked.dropFirst())
            return context.add(
                .ask(member, .readsStoreV2, timeout: StoreV2Readers.timeout) {
                    next(.heard(from: member, $0, unasked: rest))
                })
        }
        if case .validate = action { return context.answer(reply, .success(Self.validResponse(context))) }
        if let refusal { throw refusal }
        let id = context.nextRequestID()
        context.add(.propose(context.clusterEntries.downgrade(to: target, id: id, own), id: id) { next(.applied($0)) })
    }

    private func next(_ state: State) -> LoopAction {
        .downgrade(DowngradeCall(action: action, reply: reply, state: state))
    }

    /// Nil ends the downgrade in progress.
    private func checkedTarget(_ entries: ClusterEntries) throws(EtcdError) -> ClusterVersion? {
        switch action {
        case .validate(let version), .enable(let version): return try entries.checkDowngrade(to: version)
        case .cancel:
            guard entries.cluster.downgradeTarget != nil else { throw .noInflightDowngrade }
            return nil
        }
    }

    private static func validResponse(_ context: borrowing LoopContext) -> [UInt8] {
        var response = Etcdserverpb_DowngradeResponse()
        response.header = Etcdserverpb_ResponseHeader(context.header)
        response.version = context.applier.cluster.version?.series ?? ""
        guard let bytes: [UInt8] = try? response.serializedBytes() else {
            invariantFailure("a header and a version do not encode")
        }
        return bytes
    }
}
