import EtcdCommandLine
import EtcdMessages
import EtcdWireFormat

/// `etcdctl member`.
enum Member {
    private static let peerURLs = Flag("peer-urls", nil, "", "the member's peer URLs, comma-separated")
    private static let learner = Flag(
        "learner", nil, false, "add it as a learner, which does not vote until it is promoted")

    static let command = Command(
        "member", "Manages the cluster's membership",
        commands: [add, remove, update, list, promote, MemberReplace.command, MemberRun.command])

    private static let add = Command(
        cluster: "add", "<memberName> [options]", "Adds a member and prints the settings to start it with",
        flags: [peerURLs.definition, learner.definition]
    ) { invocation in
        let arguments = invocation.arguments
        guard let name = arguments.first else { throw CommandFailure(.badArguments, "member name not provided") }
        guard arguments.count == 1 else {
            let guesses = arguments.filter { $0.lowercased().hasPrefix("http") }
                .map { ", did you mean --peer-urls=\($0)" }
            throw CommandFailure(.badArguments, "too many arguments" + guesses.joined())
        }
        let urls = try urls(invocation)
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.memberAdd) {
            for url in urls { $0.alwaysBytes(Fields.MemberAddRequest.peerURLs, Array(url.utf8)) }
            $0.bool(Fields.MemberAddRequest.isLearner, invocation[learner])
        }
        try show(reply, connection.output, hasMember: true) {
            let message = try reply.message(Fields.MemberAddResponse.self)
            let member = try message.messages(.member, of: Fields.Member.self).first
            let id = member?.number(.id) ?? 0
            let role = member?.flag(.isLearner) == true ? " as learner " : " "
            StandardOutput.write("Member \(id.padded) added\(role)to cluster \(try message.header.clusterID.padded)\n")
            let cluster = try message.messages(.members, of: Fields.Member.self).flatMap { one in
                one.texts(.peerURLs).map { "\(one.number(.id) == id ? name : one.text(.name))=\($0)" }
            }
            StandardOutput.write(
                """

                ETCD_NAME="\(name)"
                ETCD_INITIAL_CLUSTER="\(cluster.joined(separator: ","))"
                ETCD_INITIAL_ADVERTISE_PEER_URLS="\(invocation[peerURLs])"
                ETCD_INITIAL_CLUSTER_STATE="existing"

                """)
        }
    }

    private static let remove = changing(
        "remove", "<memberID>", "Removes a member", .memberRemove, Fields.MemberRemoveRequest.id, "removed from")
    private static let promote = changing(
        "promote", "<memberID>", "Promotes a learner to a voting member", .memberPromote,
        Fields.MemberPromoteRequest.id, "promoted in"
    )
    private static let update = changing(
        "update", "<memberID> [options]", "Changes a member's peer URLs", .memberUpdate,
        Fields.MemberUpdateRequest.id, "updated in",
        flags: [peerURLs.definition], takesURLs: true)

    private static func changing(
        _ name: String, _ parameters: String, _ summary: String, _ method: EtcdMethod, _ idField: some MessageField,
        _ done: String,
        flags: [AnyFlag] = [], takesURLs: Bool = false
    ) -> Command {
        Command(cluster: name, parameters, summary, flags: flags) { invocation in
            guard invocation.arguments.count == 1 else {
                throw CommandFailure(.badArguments, "member ID is not provided")
            }
            let id: UInt64 = try Numbers.hexadecimal(
                invocation.arguments[0], orSay: { "bad member ID arg (\($0)), expecting ID in Hex" })
            let urls = takesURLs ? try urls(invocation) : []
            let connection = try await Connection(invocation)
            let reply = try await connection.call(method) {
                $0.varint(idField, id)
                for url in urls { $0.alwaysBytes(Fields.MemberUpdateRequest.peerURLs, Array(url.utf8)) }
            }
            try show(reply, connection.output) {
                StandardOutput.write(
                    "Member \(id.padded) \(done) cluster \(try reply.header.clusterID.padded)\n")
            }
        }
    }

    private static let list = Command(
        cluster: "list", "", "Shows all members", flags: [Get.consistency.definition]
    ) { invocation in
        let isSerializable = try Consistency.isSerializable(invocation[Get.consistency])
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.memberList, isRepeatable: true) {
            $0.bool(Fields.MemberListRequest.linearizable, !isSerializable)
        }
        let output = connection.output
        let message = try reply.message(Fields.MemberListResponse.self)
        let members = try message.messages(.members, of: Fields.Member.self)
        let table = Table(
            ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"],
            members.map { member in
                [
                    NumberText.hex(member.number(.id)), member.text(.name).isEmpty ? "unstarted" : "started",
                    member.text(.name),
                    member.texts(.peerURLs).joined(separator: ","), member.texts(.clientURLs).joined(separator: ","),
                    "\(member.flag(.isLearner))",
                ]
            })
        try output.show(
            reply, simple: { for line in table.lines { StandardOutput.write(line + "\n") } },
            fields: {
                output.headerFields(try message.header)
                for member in members { fields(member, output) }
            }, table: { table }, json: { try json(reply, output) })
    }.with {
        $0.details = """
            Shows all members. The simple format has one line per member: ID, status, name, peer URLs, client URLs, is learner.
            """
    }

    private static func fields(_ member: Message<Fields.Member>, _ output: Output) {
        output.idField("ID", member.number(.id))
        output.quotedField("Name", member.bytes(.name))
        for url in member.all(.peerURLs) { output.quotedField("PeerURL", url) }
        for url in member.all(.clientURLs) { output.quotedField("ClientURL", url) }
        output.field("IsLearner", member.flag(.isLearner))
        StandardOutput.write("\n")
    }

    private static func urls(_ invocation: Invocation) throws(CommandFailure) -> [String] {
        let text = invocation[peerURLs]
        guard !text.isEmpty else { throw CommandFailure(.badArguments, "member peer urls not provided") }
        return text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    }

    private static func show(
        _ reply: Reply, _ output: Output, hasMember: Bool = false, simple: () throws -> Void
    ) throws {
        try output.show(
            reply, simple: simple, json: { try json(reply, output, hasMember: hasMember) })
    }

    /// With `--hex`, IDs are hexadecimal strings.
    private static func json(_ reply: Reply, _ output: Output, hasMember: Bool = false) throws -> String {
        guard output.isHex else { return try output.plainJSON(reply) }
        var fields = ["\"header\":\(ClientJSON.hexHeader(try reply.header))"]
        let members: [Message<Fields.Member>]
        if hasMember {
            let message = try reply.message(Fields.MemberAddResponse.self)
            fields += try message.messages(.member, of: Fields.Member.self).map { "\"member\":\(hexJSON($0))" }
            members = try message.messages(.members, of: Fields.Member.self)
        } else {
            // The responses to the other changes have the same fields as a member list.
            members = try reply.message(Fields.MemberListResponse.self).messages(.members, of: Fields.Member.self)
        }
        fields.append("\"members\":[\(members.map { hexJSON($0) }.joined(separator: ","))]")
        return "{\(fields.joined(separator: ","))}"
    }

    private static func hexJSON(_ member: Message<Fields.Member>) -> String {
        var fields = ["\"ID\":\"\(NumberText.hex(member.number(.id)))\""]
        if !member.text(.name).isEmpty { fields.append("\"name\":\(ClientJSON.text(member.text(.name)))") }
        if member.has(.peerURLs) { fields.append("\"peerURLs\":\(ClientJSON.texts(member.texts(.peerURLs)))") }
        if member.has(.clientURLs) { fields.append("\"clientURLs\":\(ClientJSON.texts(member.texts(.clientURLs)))") }
        if member.flag(.isLearner) { fields.append("\"isLearner\":true") }
        return "{\(fields.joined(separator: ","))}"
    }
}

extension UInt64 {
    /// The number in hexadecimal, left-padded with spaces.
    var padded: String {
        let digits = NumberText.hex(self)
        return String(repeating: " ", count: Swift.max(0, 16 - digits.count)) + digits
    }
}
