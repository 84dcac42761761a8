import EtcdConsensus
import EtcdDisk
import EtcdMemberCore
import EtcdMembership
import EtcdPeerTransport
import EtcdRepair
import EtcdWriteAheadLog
import Logging
import NIOCore
import NIOPosix

/// Carries out the errands of the member's two loops: encodes their requests to peers, decodes their responses, and has
/// the store hashed. It makes no decisions and never retries.
struct ErrandRunner: Sendable {
    let peers: PeerTransport
    let hashes: HashStore
    let readers: NIOThreadPool
    let walDirectory: String
    let status: MemberStatus
    let logger: Logger

    func run(_ work: Errand.Work) async -> Errand.Outcome {
        switch work {
        case .ask(let member, let question, let timeout):
            await ask(member, question, timeout: .milliseconds(timeout)) ?? .failed
        case .hashStore: (try? await hashes.hash(at: 0).get()).map { .ownHash($0) } ?? .failed
        case .listCompactionHashes: .compactionHashes(hashes.compactions)
        case .digest(let span): await hashes.digest(of: span).map { .digest($0) } ?? .failed
        case .wholeDigest(let span, let view):
            await hashes.digest(ofWhole: span, in: view).map { .digest($0) } ?? .failed
        }
    }

    func run(_ work: ConsensusErrand.Work) async -> ConsensusErrand.Outcome {
        switch work {
        case .ask(let leader, let question, let timeout):
            await ask(leader, question, timeout: .milliseconds(timeout)) ?? .failed
        case .readLog(let read): await run(read)
        }
    }

    private func run(_ read: LogRead) async -> ConsensusErrand.Outcome {
        do {
            let (entries, end) = try await readers.runIfActive { try read.run(in: walDirectory, on: POSIXDisk()) }
            return .entries(entries, end: end)
        } catch {
            logger.warning(
                "failed to read the WAL for a follower, which gets a snapshot instead",
                metadata: ["error": .string("\(error)")])
            return .failed
        }
    }

    private func ask(_ member: Member, _ question: ConsensusErrand.Question, timeout: TimeAmount) async
        -> ConsensusErrand.Outcome?
    {
        switch question {
        case .lease(let question):
            var request = LeaseInternal.request(question)
            request.isRetried = true
            let response = try? await peers.request(request, urls: member.peerURLs, timeout: timeout)
            return response.flatMap { LeaseInternal.answer(in: $0, to: question) }.map { .leases([$0]) }
        case .leases(let questions):
            if peers.statuses[member.id]?.speaksOwnProtocol == false { return .leases(nil) }
            var request = LeaseBatch.request(questions, clusterID: status.clusterID)
            request.isRetried = true
            let response = try? await peers.request(request, urls: member.peerURLs, timeout: timeout)
            return response.flatMap { LeaseBatch.outcome($0, of: questions) }
        case .promotion(let id, let token):
            let request = Promotion.request(id, token: token)
            let response = try? await peers.request(request, urls: member.peerURLs, timeout: timeout)
            return response.flatMap(Promotion.result).map { .promotion($0) }
        case .unfit(let notice):
            if peers.statuses[member.id]?.speaksOwnProtocol == false { return nil }
            let request = UnfitRequest.request(notice, clusterID: status.clusterID)
            _ = try? await peers.request(request, urls: member.peerURLs, timeout: timeout)
            return nil
        }
    }

    private func ask(_ member: Member, _ question: Errand.Question, timeout: TimeAmount) async -> Errand.Outcome? {
        switch question {
        case .condition(let query):
            let request = ConditionRequest.request(query, clusterID: status.clusterID)
            let response = try? await peers.request(request, urls: member.peerURLs, timeout: timeout)
            return response.flatMap(ConditionRequest.outcome)
        case .hash(let revision): return await hash(of: member, at: revision, timeout: timeout).map { .peerHash($0) }
        case .history(let span):
            let report: HistoryReport? = await RepairProtocol.ask(
                span, at: RepairProtocol.historyPath, of: member.peerURLs, cluster: status.clusterID, through: peers,
                timeout: timeout)
            return report.map { .history($0) }
        case .rules(let index): return .rules(await rules(of: member, from: index, timeout: timeout))
        case .readsStoreV2:
            let versions = await PeerQueries(peers, logger: logger).version(of: member, timeout: timeout)
            return versions.map { .readsStoreV2($0.readsStoreV2) }
        }
    }

    /// A member that is away is not waited for: it counts as what it was when it was last connected.
    private func rules(of member: Member, from index: UInt64, timeout: TimeAmount) async -> PeerRules {
        let peer = peers.statuses[member.id]
        let untold = PeerRules.ours(Precedents(knownFrom: .max))
        let last: PeerRules =
            switch peer?.speaksOwnProtocol {
            case true: untold
            case false: peer?.release.map { .etcd($0) } ?? .unknown
            case nil: .unknown
            }
        if peer?.activeSince == nil, last != .unknown { return last }
        guard let versions = await PeerQueries(peers, logger: logger).version(of: member, timeout: timeout) else {
            return last
        }
        guard versions.isOurs else { return versions.release.map { .etcd($0) } ?? .unknown }
        let precedents: Precedents? = await RepairProtocol.ask(
            index, at: RepairProtocol.precedentsPath, of: member.peerURLs, cluster: status.clusterID, through: peers,
            timeout: timeout)
        return precedents.map { .ours($0) } ?? untold
    }

    /// The hash of `member`'s data at `revision`; nil on failure, which is logged.
    func hash(of member: Member, at revision: Int64, timeout: TimeAmount) async -> MemberHash? {
        do {
            return try await PeerQueries(peers, logger: logger).hash(
                of: member, at: revision, clusterID: status.clusterID, timeout: timeout)
        } catch {
            logFailure(member.id, revision, "\(error)")
            return nil
        }
    }

    private func logFailure(_ id: UInt64, _ revision: Int64, _ reason: String) {
        logger.warning(
            "failed hash kv request",
            metadata: [
                "local-member-id": .string(Identity.text(status.memberID)),
                "remote-peer-id": .string(Identity.text(id)),
                "requested-revision": .stringConvertible(revision), "error": .string(reason),
            ])
    }
}
