import EtcdAPI
import EtcdApplier
import EtcdBackend
import EtcdBudget
import EtcdMVCC
import EtcdMemberCore
import EtcdMetrics
import EtcdRPC
import NIOCore
import SwiftProtobuf

/// `etcdserverpb.Maintenance`.
final class MaintenanceService: Sendable {
    private let batchers: RequestBatchers
    private let member: MemberThread
    private let status: MemberStatus
    /// Hashing reads the whole database, so it has a thread of its own, and large ranges do not wait for it.
    private let hashes: HashStore
    private let quota: Int64
    private let requestLimit: Int
    private let notice: ServingNotice
    private let runningSnapshots: SharedBudget
    private let metrics: MemberMetrics

    init(
        batchers: RequestBatchers, member: MemberThread, status: MemberStatus, hashes: HashStore,
        quota: Int64, requestLimit: Int, metrics: MemberMetrics, notice: ServingNotice, policy: LoadPolicy
    ) {
        runningSnapshots = SharedBudget(limit: SnapshotHandler.runningLimit, rule: .busyThreads, policy)
        self.metrics = metrics
        self.notice = notice
        self.batchers = batchers
        self.member = member
        self.status = status
        self.hashes = hashes
        self.quota = quota
        self.requestLimit = requestLimit
    }

    var methods: [String: Method] {
        [
            EtcdMethod.alarm.path: .unary { [self] call, message in alarm(call, message) },
            EtcdMethod.status.path: .unary { [self] call, message in status(call, message) },
            EtcdMethod.defragment.path: .unary { [self] call, message in defragment(call, message) },
            EtcdMethod.hash.path: .unary { [self] call, message in hash(call, message) },
            EtcdMethod.hashKV.path: .unary { [self] call, message in hashKV(call, message) },
            EtcdMethod.moveLeader.path: .unary { [self] call, message in moveLeader(call, message) },
            EtcdMethod.snapshot.path: .stream { [self] call in
                SnapshotHandler(
                    call: call, member: member, authority: batchers.authority, running: runningSnapshots,
                    durations: metrics.disk.backendSnapshot)
            },
        ]
    }

    private func alarm(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_AlarmRequest(request: message)
            _ = try Alarm.Kind(request)
            try batchers.propose(
                .alarm, EncodedRequest(request), cost: 0, call, limit: requestLimit, status: status)
        }
    }

    private func status(_ call: UnaryCall, _ message: [UInt8]) {
        guard call.accepts(Etcdserverpb_StatusRequest.self, message) else { return }
        call.reply(Self.statusResponse(member.overview, quota: quota))
    }

    private static func statusResponse(_ overview: MemberOverview, quota: Int64) -> Etcdserverpb_StatusResponse {
        var response = Etcdserverpb_StatusResponse()
        response.header = Etcdserverpb_ResponseHeader(overview.header)
        response.version = EtcdVersion.server
        response.dbSize = Int64(overview.fileSize)
        response.dbSizeInUse = Int64(overview.sizeInUse)
        response.dbSizeQuota = quota
        response.leader = overview.leader
        response.raftIndex = overview.committedIndex
        response.raftTerm = overview.header.raftTerm
        response.raftAppliedIndex = overview.appliedIndex
        response.isLearner = overview.cluster.members[overview.header.memberID]?.isLearner ?? false
        response.storageVersion = overview.storageVersion.description
        response.downgradeInfo = Etcdserverpb_DowngradeInfo()
        if let target = overview.cluster.downgradeTarget {
            response.downgradeInfo.enabled = true
            response.downgradeInfo.targetVersion = target.description
        }
        if overview.leader == 0 { response.errors.append(EtcdError.noLeader.message) }
        for alarm in overview.alarms {
            let name = alarm.kind == .noSpace ? "NOSPACE" : "CORRUPT"
            // As Go's protobuf library writes the message, without fields that are zero.
            let member = alarm.memberID == 0 ? "" : "memberID:\(alarm.memberID) "
            response.errors.append("\(member)alarm:\(name) ")
        }
        return response
    }

    private func defragment(_ call: UnaryCall, _ message: [UInt8]) {
        guard call.accepts(Etcdserverpb_DefragmentRequest.self, message) else { return }
        let notice = notice
        notice.defragmentationBegins()
        member.ask(
            .defragment { error in
                notice.defragmentationEnds()
                // etcd's response has no header.
                if let error { call.reply(error) } else { call.reply(Etcdserverpb_DefragmentResponse()) }
            })
    }

    private func moveLeader(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_MoveLeaderRequest(serializedBytes: message)
            let departure = Departure(of: call)
            member.ask(
                .moveLeader(to: request.targetID, while: { !departure.isSo }) { error in
                    // etcd's response has no header.
                    if let error { call.reply(error) } else { call.reply(Etcdserverpb_MoveLeaderResponse()) }
                })
        }
    }

    private func hash(_ call: UnaryCall, _ message: [UInt8]) {
        guard call.accepts(Etcdserverpb_HashRequest.self, message) else { return }
        let (hashes, departure) = (self.hashes, Departure(of: call))
        let durations = metrics.store.hashes
        member.ask(
            .database { copy in
                hashes.request(unless: departure) {
                    do {
                        var response = Etcdserverpb_HashResponse()
                        response.header = Etcdserverpb_ResponseHeader(copy.header)
                        let start = Clock.nanoseconds
                        response.hash = try copy.snapshot.get().hash()
                        durations.observe(nanoseconds: Clock.nanoseconds - start)
                        call.reply(response)
                    } catch {
                        call.reply(EtcdError(.unknown, "\(error)"))
                    }
                }
            })
    }

    private func hashKV(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_HashKVRequest(serializedBytes: message)
            let (hashes, departure) = (self.hashes, Departure(of: call))
            let overview = member.overview
            let header = overview.header
            hashes.hash(at: request.revision, readsFile: true, unless: departure) { result in
                switch result {
                case .success(let hash):
                    var response = Etcdserverpb_HashKVResponse()
                    response.header = Etcdserverpb_ResponseHeader(header)
                    response.hash = hash.hash
                    response.compactRevision = hash.compactRevision
                    response.hashRevision = hash.revision
                    call.reply(response)
                case .failure(let error): call.reply(EtcdError(error))
                }
            }
        }
    }
}
