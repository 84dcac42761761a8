import EtcdAPI
import EtcdApplier
import EtcdConsensus
import EtcdMemberCore
import EtcdMembership
import EtcdRPC
import SwiftProtobuf

/// `etcdserverpb.Cluster`.
final class ClusterService: Sendable {
    private let batchers: RequestBatchers
    private let member: MemberThread

    init(batchers: RequestBatchers, member: MemberThread) {
        self.batchers = batchers
        self.member = member
    }

    var methods: [String: Method] {
        [
            EtcdMethod.memberAdd.path: .unary { [self] call, message in add(call, message) },
            EtcdMethod.memberRemove.path: .unary { [self] call, message in remove(call, message) },
            EtcdMethod.memberUpdate.path: .unary { [self] call, message in update(call, message) },
            EtcdMethod.memberPromote.path: .unary { [self] call, message in promote(call, message) },
            EtcdMethod.memberList.path: .unary { [self] call, message in list(call, message) },
        ]
    }

    private func add(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_MemberAddRequest(serializedBytes: message)
            let urls = try Self.peerURLs(request.peerUrls)
            let seconds = Int64(Clock.unixMilliseconds / 1_000)
            change(.add(peerURLs: urls, isLearner: request.isLearner, unixSeconds: seconds), call) { header, members in
                var response = Etcdserverpb_MemberAddResponse()
                response.header = header
                response.members = members
                // No other member has the same URLs.
                if let added = members.first(where: { $0.peerUrls == urls }) { response.member = added }
                return response
            }
        }
    }

    private func remove(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_MemberRemoveRequest(serializedBytes: message)
            change(.remove(request.id), call) { header, members in
                var response = Etcdserverpb_MemberRemoveResponse()
                response.header = header
                response.members = members
                return response
            }
        }
    }

    private func update(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_MemberUpdateRequest(serializedBytes: message)
            // etcd accepts any text here, and its members crash on invalid URLs.
            let urls = try Self.peerURLs(request.peerUrls)
            change(.update(request.id, peerURLs: urls), call) { header, members in
                var response = Etcdserverpb_MemberUpdateResponse()
                response.header = header
                response.members = members
                return response
            }
        }
    }

    private func promote(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_MemberPromoteRequest(serializedBytes: message)
            change(.promote(request.id, token: Authority.token(in: call.metadata)), call) { header, members in
                var response = Etcdserverpb_MemberPromoteResponse()
                response.header = header
                response.members = members
                return response
            }
        }
    }

    private func list(_ call: UnaryCall, _ message: [UInt8]) {
        call.answering {
            let request = try Etcdserverpb_MemberListRequest(serializedBytes: message)
            guard request.linearizable else {
                answerList(call)
                return
            }
            batchers.readLinearizably(for: call) { [self] view in
                switch view {
                case .success: answerList(call)
                case .failure(let error): call.fail(Status(error))
                }
            }
        }
    }

    private func answerList(_ call: UnaryCall) {
        let overview = member.overview
        var response = Etcdserverpb_MemberListResponse()
        response.header = Self.header(overview.header)
        response.members = overview.cluster.sortedMembers.map { Etcdserverpb_Member($0) }
        call.reply(response)
    }

    private func change<Response: SwiftProtobuf.Message & Sendable>(
        _ change: MemberChange, _ call: UnaryCall,
        _ response: @escaping @Sendable (Etcdserverpb_ResponseHeader, [Etcdserverpb_Member]) -> Response
    ) {
        let departure = Departure(of: call)
        member.ask(
            .changeMembers(change, while: { !departure.isSo }) { result in
                switch result {
                case .success(let members):
                    call.reply(response(Self.header(members.header), members.value.map { Etcdserverpb_Member($0) }))
                case .failure(let error): call.reply(error.clientError)
                }
            })
    }

    /// etcd leaves the revision out of these headers: the list is not in the store.
    private static func header(_ header: ResponseHeader) -> Etcdserverpb_ResponseHeader {
        var header = header
        header.revision = 0
        return Etcdserverpb_ResponseHeader(header)
    }

    /// The peer URLs of a request in ascending order.
    private static func peerURLs(_ texts: [String]) throws(EtcdError) -> [String] {
        guard !texts.isEmpty else { throw .memberBadURLs }
        var urls: [String] = []
        for text in texts {
            guard let url = try? ServiceURL(parsing: text) else { throw .memberBadURLs }
            urls.append(url.text)
        }
        return urls.sorted()
    }
}

extension Etcdserverpb_Member {
    /// The generated form of `member`.
    init(_ member: Member) {
        self.init()
        id = member.id
        name = member.name
        peerUrls = member.peerURLs
        clientUrls = member.clientURLs
        isLearner = member.isLearner
    }
}
