import EtcdAPI
import EtcdApplier
import EtcdInvariants
import EtcdMembership
import SwiftProtobuf

/// A change of the cluster's members that a client asks for. Peer URLs are in ascending order.
package enum MemberChange: Sendable {
    /// The new member's id follows from its URLs and the time.
    case add(peerURLs: [String], isLearner: Bool, unixSeconds: Int64)
    case remove(UInt64)
    case update(UInt64, peerURLs: [String])
    /// With the caller's token, for the leader.
    case promote(UInt64, token: String? = nil)
}

/// A client's downgrade request, with the target version as text.
package enum DowngradeAction: Sendable {
    case validate(String)
    case enable(String)
    case cancel
}

// MARK: - Members

extension MemberLoop {
    private typealias Changed = Result<[Member], MembershipChangeError>

    /// The pause between two attempts to reach the leader with a promotion, in milliseconds.
    private static let promotionPause: Int64 = 100

    func changeMembers(_ wanted: MemberChange, _ done: @escaping (MemberRequest.Members) -> Void) {
        let changed: (Changed) -> Void = { [unowned self] result in
            done(result.map { WithHeader(header: header, value: $0) })
        }
        switch wanted {
        case .add(let urls, let isLearner, let seconds):
            change(
                { core, now throws(MembershipChangeError) in
                    try core.addMember(peerURLs: urls, isLearner: isLearner, unixSeconds: seconds, now: now)
                }, changed)
        case .remove(let id):
            change({ core, now throws(MembershipChangeError) in try core.removeMember(id, now: now) }, changed)
        case .update(let id, let urls):
            change({ core, now in core.updateMember(id, peerURLs: urls, now: now) }, changed)
        case .promote(let id, let token): promote(id, token: token, changed)
        }
    }

    /// Only the leader knows how much of its log a learner has.
    private func promote(_ id: UInt64, token: String?, _ done: @escaping (Changed) -> Void) {
        let promotion = Forwarding<Changed>(
            deadline: now + core.settings.requestTimeout, pause: Self.promotionPause,
            question: .promotion(id, token: token),
            read: { answer in
                guard case .promotion(let result) = answer else { return nil }
                switch result {
                case .success, .failure(.refused(.idNotFound)), .failure(.refused(.learnerNotReady)),
                    .failure(.refused(.memberNotLearner)), .failure(.timedOut(.timeoutDueToLeaderFailure)):
                    return result
                // etcd's leaders tell their peers no other reasons.
                case .failure: return nil
                }
            },
            here: { [unowned self] attempted in promoteHere(id) { attempted($0 == .failure(.notLeader) ? nil : $0) } })
        forward(promotion) { result in
            switch result {
            case .success(let changed): done(changed)
            case .failure(let error): done(.failure(.timedOut(error == .stopped ? error : .timeout)))
            }
        }
    }

    /// Promotes the learner `id`, if this member leads.
    func promoteHere(_ id: UInt64, _ done: @escaping (Result<[Member], MembershipChangeError>) -> Void) {
        change({ core, now throws(MembershipChangeError) in try core.promoteMember(id, now: now) }) {
            [unowned self] result in
            switch result {
            case .success: note(.promotion(failure: nil))
            case .failure(.notLeader): break
            case .failure(let error): note(.promotion(failure: error))
            }
            done(result)
        }
    }
}

// MARK: - Downgrades

extension MemberLoop {
    func downgrade(_ action: DowngradeAction, _ done: @escaping (Result<[UInt8], EtcdError>) -> Void) {
        // The checks need the version and the downgrade target that all members agree on.
        whenCurrent { [unowned self] error in
            if let error { return done(.failure(error)) }
            do throws(EtcdError) {
                switch action {
                case .validate(let version):
                    _ = try core.checkDowngrade(to: version)
                    done(.success(validDowngrade()))
                case .enable(let version): try proposeDowngrade(to: try core.checkDowngrade(to: version), done)
                case .cancel:
                    guard core.applier.cluster.downgradeTarget != nil else { throw .noInflightDowngrade }
                    try proposeDowngrade(to: nil, done)
                }
            } catch {
                done(.failure(error))
            }
        }
    }

    private func validDowngrade() -> [UInt8] {
        var response = Etcdserverpb_DowngradeResponse()
        response.header = Etcdserverpb_ResponseHeader(header)
        response.version = core.clusterVersion?.series ?? ""
        guard let bytes: [UInt8] = try? response.serializedBytes() else {
            invariantFailure("a header and a version do not encode")
        }
        return bytes
    }

    private func proposeDowngrade(
        to target: ClusterVersion?, _ done: @escaping (Result<[UInt8], EtcdError>) -> Void
    ) throws(EtcdError) {
        if let refusal = refusesRequests { throw refusal }
        let id = core.nextRequestID()
        propose(core.downgradeEntry(target, id: id, publication.attributes), id: id) { reply in
            switch reply {
            case .message(let response): done(.success(response))
            case .failure(let error): done(.failure(error))
            case .whenCompacted, .storeV2: done(.failure(.answerOfAnotherKind))
            }
        }
    }
}
