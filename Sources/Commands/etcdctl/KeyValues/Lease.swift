import EtcdClient
import EtcdCommandLine
import EtcdMessages
import EtcdWireFormat

/// `etcdctl lease`.
enum Lease {
    private static let keys = Flag("keys", nil, false, "also list the keys attached to the lease")
    private static let once = Flag("once", nil, false, "renew the lease once and exit")

    static let command = Command(
        "lease", "Grants, renews, inspects and revokes leases", commands: [grant, revoke, timeToLive, list, keepAlive])

    private static let grant = Command(cluster: "grant", "<ttl>", "Grants a lease with a TTL in seconds") {
        invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "lease grant command needs TTL argument")
        }
        let seconds = try Numbers.decimal(invocation.arguments[0], orSay: { "bad TTL (\($0))" })
        let connection = try await Connection(invocation)
        let reply = try await explaining("failed to grant lease") {
            try await connection.call(.leaseGrant) { $0.int64(Fields.LeaseGrantRequest.ttl, seconds) }
        }
        let message = try reply.message(Fields.LeaseGrantResponse.self)
        let (lease, granted) = (message.signed(.id), message.signed(.ttl))
        try show(reply, lease, seconds: granted, connection.output, error: message.text(.error)) {
            "lease \(text(lease)) granted with TTL(\(granted)s)"
        }
    }

    private static let revoke = Command(
        cluster: "revoke", "<leaseID>", "Revokes a lease and deletes its keys"
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "lease revoke command needs 1 argument")
        }
        let lease = try lease(invocation)
        let connection = try await Connection(invocation)
        let reply = try await explaining("failed to revoke lease") {
            try await connection.call(.leaseRevoke) { $0.int64(Fields.LeaseRevokeRequest.id, lease) }
        }
        try connection.output.show(
            reply, simple: { StandardOutput.write("lease \(text(lease)) revoked\n") },
            fields: connection.output.headerOnly(reply))
    }

    private static let timeToLive = Command(
        cluster: "timetolive", "<leaseID> [options]", "Shows a lease's granted and remaining TTL",
        flags: [keys.definition]
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "lease timetolive command needs lease ID as argument")
        }
        let lease = try lease(invocation)
        let connection = try await Connection(invocation)
        let reply = try await connecting {
            try await connection.call(.leaseTimeToLive, isRepeatable: true, .answer) {
                $0.int64(Fields.LeaseTimeToLiveRequest.id, lease)
                $0.bool(Fields.LeaseTimeToLiveRequest.keys, invocation[keys])
            }
        }
        try showTime(reply, connection.output, withKeys: invocation[keys])
    }

    private static let list = Command(cluster: "list", "", "Shows all leases") { invocation in
        let connection = try await Connection(invocation)
        let reply = try await connecting { try await connection.call(.leaseLeases, isRepeatable: true, .answer) }
        let output = connection.output
        let message = try reply.message(Fields.LeaseLeasesResponse.self)
        let leases = try message.messages(.leases, of: Fields.LeaseStatus.self).map { $0.signed(.id) }
        try output.show(
            reply,
            simple: {
                StandardOutput.write("found \(leases.count) leases\n")
                for lease in leases { StandardOutput.write("\(text(lease))\n") }
            },
            fields: {
                output.headerFields(try message.header)
                for lease in leases { idField(lease, output) }
            },
            json: {
                let list = leases.map { "{\"id\":\($0)}" }.joined(separator: ",")
                return ClientJSON.object(try message.header, [("leases", "[\(list)]")])
            })
    }

    private static let keepAlive = Command(
        cluster: "keep-alive", "[options] <leaseID>", "Keeps a lease alive until interrupted",
        flags: [once.definition]
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "lease keep-alive command needs lease ID as argument")
        }
        let lease = try lease(invocation)
        let connection = try await Connection(invocation)
        /// Returns the lease's TTL.
        func showRenewal(_ reply: Reply) throws -> Int64 {
            let seconds = try reply.message(Fields.LeaseKeepAliveResponse.self).signed(.ttl)
            guard seconds > 0 else { return 0 }
            try show(reply, lease, seconds: seconds, connection.output) {
                "lease \(text(lease)) keepalived with TTL(\(seconds))"
            }
            return seconds
        }
        // A single renewal comes first, and again whenever the keepalives stop: it reports why they fail, or that the
        // lease is still alive.
        var timeout = Connection.Timeout.answer
        while true {
            let began = ContinuousClock.now
            let reply = try await connecting {
                try await connection.call(.leaseKeepAlive, isRepeatable: true, timeout) {
                    $0.int64(Fields.LeaseKeepAliveRequest.id, lease)
                }
            }
            let seconds = try showRenewal(reply)
            guard seconds > 0 else { break }
            if invocation[once] { return }
            timeout = .within(.seconds(min(seconds, 2)))
            // Renewing after a third of the TTL leaves time for two more attempts.
            try await Task.sleep(until: began + .seconds(seconds) / 3)
            let renewals = connection.etcd
                .keepAlive(Etcd.LeaseID(rawValue: lease), lasting: .seconds(seconds), age: .now - began)
                .makeAsyncIterator()
            while let bytes = try? await renewals.nextReply() {
                _ = try showRenewal(Reply(method: .leaseKeepAlive, bytes: bytes))
            }
        }
        guard !invocation[once] else {
            throw CommandFailure(.badConnection, EtcdMessages.EtcdError.leaseNotFound.message)
        }
        if connection.output.form == .simple {
            StandardOutput.write("lease \(text(lease)) expired or revoked.\n")
        }
    }

    // MARK: Output

    private static func show(
        _ reply: Reply, _ lease: Int64, seconds: Int64, _ output: Output, error: String? = nil, simple: () -> String
    ) throws {
        try output.show(
            reply, simple: { StandardOutput.write(simple() + "\n") },
            fields: {
                output.headerFields(try reply.header)
                idField(lease, output)
                output.field("TTL", seconds)
            },
            json: {
                ClientJSON.object(
                    try reply.header,
                    [("ID", "\(lease)"), ("TTL", "\(seconds)")] + (error.map { [("Error", ClientJSON.text($0))] } ?? [])
                )
            })
    }

    private static func showTime(_ reply: Reply, _ output: Output, withKeys: Bool) throws {
        let message = try reply.message(Fields.LeaseTimeToLiveResponse.self)
        let (lease, left, granted) = (message.signed(.id), message.signed(.ttl), message.signed(.grantedTTL))
        let keys = message.all(.keys)
        try output.show(
            reply,
            simple: {
                guard granted != 0 || left != -1 else {
                    return StandardOutput.write("lease \(text(lease)) already expired\n")
                }
                StandardOutput.write("lease \(text(lease)) granted with TTL(\(granted)s), remaining(\(left)s)")
                if withKeys {
                    StandardOutput.write(", attached keys([")
                    StandardOutput.write(Array(keys.joined(separator: [UInt8(ascii: " ")])))
                    StandardOutput.write("])")
                }
                StandardOutput.write("\n")
            },
            fields: {
                output.headerFields(try message.header)
                idField(lease, output)
                output.field("TTL", left)
                output.field("GrantedTTL", granted)
                for key in keys { output.quotedField("Key", key) }
            },
            json: {
                let list = keys.isEmpty ? "null" : "[\(keys.map { ClientJSON.bytes($0) }.joined(separator: ","))]"
                return ClientJSON.object(
                    try message.header,
                    [("id", "\(lease)"), ("ttl", "\(left)"), ("granted-ttl", "\(granted)"), ("keys", list)])
            })
    }

    private static func idField(_ lease: Int64, _ output: Output) {
        output.field("ID", output.isHex ? text(lease) : String(lease))
    }

    /// A lease ID in hexadecimal, as commands accept it.
    static func text(_ lease: Int64) -> String { NumberText.hex(UInt64(bitPattern: lease), padded: 16) }

    private static func lease(_ invocation: Invocation) throws(CommandFailure) -> Int64 {
        try Numbers.hexadecimal(invocation.arguments[0], orSay: { "bad lease ID arg (\($0)), expecting ID in Hex" })
    }

    // MARK: Errors

    private static func explaining(_ what: String, _ body: () async throws -> Reply) async throws -> Reply {
        do {
            return try await body()
        } catch {
            let failure = CommandFailure(error)
            throw failure.reworded(exitCode: failure.code, "\(what) (\(failure.description))")
        }
    }

    /// For some commands, etcd's `etcdctl` reports every failure as a connection failure.
    private static func connecting(_ body: () async throws -> Reply) async throws -> Reply {
        do {
            return try await body()
        } catch {
            let failure = CommandFailure(error)
            throw failure.reworded(exitCode: CommandFailure.Code.badConnection.rawValue, failure.description)
        }
    }
}
