import EtcdClient
import EtcdCommandLine
import EtcdGoText
import EtcdMessages
import EtcdWireFormat

/// The maintenance commands.
enum Maintenance {
    static let commands = [alarm, defrag, moveLeader, downgrade, snapshot]

    // MARK: Alarms

    private static let alarm = Command(
        "alarm", "Lists and disarms alarms", commands: [disarm, listAlarms])

    private static let listAlarms = Command(cluster: "list", "", "Shows all active alarms") { invocation in
        guard invocation.arguments.isEmpty else {
            throw CommandFailure(.badArguments, "alarm list command accepts no arguments")
        }
        let connection = try await Connection(invocation)
        try show(try await connection.call(.alarm, isRepeatable: true), connection.output)
    }

    private static let disarm = Command(cluster: "disarm", "", "Clears all active alarms") { invocation in
        guard invocation.arguments.isEmpty else {
            throw CommandFailure(.badArguments, "alarm disarm command accepts no arguments")
        }
        let connection = try await Connection(invocation)
        var disarmed = WireWriter()
        for alarm in try alarms(in: try await connection.call(.alarm, isRepeatable: true)) {
            let reply = try await connection.call(.alarm, isRepeatable: true) {
                $0.varint(Fields.AlarmRequest.action, AlarmAction.deactivate.rawValue)
                $0.varint(Fields.AlarmRequest.memberID, alarm.number(.memberID))
                $0.varint(Fields.AlarmRequest.alarm, alarm.number(.alarm))
            }
            for alarm in try reply.message(Fields.AlarmResponse.self).all(.alarms) {
                disarmed.alwaysBytes(Fields.AlarmResponse.alarms, alarm)
            }
        }
        try show(Reply(method: .alarm, bytes: disarmed.bytes), connection.output)
    }

    static func alarms(in reply: Reply) throws -> [Message<Fields.AlarmMember>] {
        try reply.message(Fields.AlarmResponse.self).messages(.alarms, of: Fields.AlarmMember.self)
    }

    private static func show(_ reply: Reply, _ output: Output) throws {
        let alarms = try Self.alarms(in: reply).map {
            (member: $0.number(.memberID), kind: name(of: $0.number(.alarm)))
        }
        try output.show(
            reply,
            simple: { for alarm in alarms { StandardOutput.write("memberID:\(alarm.member) alarm:\(alarm.kind)\n") } },
            fields: {
                output.headerFields(try reply.header)
                for alarm in alarms {
                    output.idField("MemberID", alarm.member)
                    output.field("AlarmType", alarm.kind)
                    StandardOutput.write("\n")
                }
            })
    }

    private static func name(of kind: UInt64) -> String { AlarmKind(rawValue: kind)?.name ?? "\(kind)" }

    // MARK: Defragmentation

    private static let stoppedMember = Flag(
        "data-dir", nil, "", "defragment this data directory of a stopped member instead (runs etcdutl)")

    private static let defrag = Command(
        cluster: "defrag", "", "Defragments each endpoint's database, returning free space to the file system",
        flags: [Endpoints.cluster.definition, stoppedMember.definition]
    ) { invocation in
        guard invocation[stoppedMember].isEmpty else {
            return try await OfflineCommands.leave(to: ["defrag"], ["--data-dir", invocation[stoppedMember]])
        }
        let connection = try await Connection(invocation)
        var failure: CommandFailure?
        for endpoint in try await connection.eachEndpoint(ofCluster: invocation[Endpoints.cluster]) {
            let member = try connection.only(endpoint)
            let began = ContinuousClock.now
            let clock = ProgressClock("defragmenting \(endpoint)")
            do {
                // The timeout is lifted only once the member is known to be reachable.
                let isBounded = connection.invocation.has(GlobalFlags.commandTimeout)
                if !isBounded { try await member.reach(within: try member.commandTimeout) }
                _ = try await member.call(.defragment, isBounded ? .command : .endless)
                await clock.stop()
                StandardOutput.write(
                    "Finished defragmenting etcd member[\(endpoint)]. took \(GoDuration.text(.now - began))\n")
            } catch {
                await clock.stop()
                let (reason, took) = (CommandFailure(error), GoDuration.text(.now - began))
                reason.report(as: "Failed to defragment etcd member[\(endpoint)]. took \(took). (\(reason))")
                failure = CommandFailure(exitCode: reason.code)
            }
        }
        if let failure { throw failure }
    }

    // MARK: Leader

    private static let moveLeader = Command(
        cluster: "move-leader", "<transferee-member-id>", "Transfers leadership to the given member"
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "move-leader command needs 1 argument")
        }
        let target: UInt64 = try Numbers.hexadecimal(invocation.arguments[0], orSay: { $0 })
        let connection = try await Connection(invocation)
        let endpoints = try await connection.eachEndpoint(ofCluster: false)
        for endpoint in endpoints {
            let member = try connection.only(endpoint)
            let status = try await member.call(.status, isRepeatable: true).message(Fields.StatusResponse.self)
            let leader = status.number(.leader)
            guard leader != 0, try status.header.memberID == leader else { continue }
            let reply = try await member.call(.moveLeader) { $0.varint(Fields.MoveLeaderRequest.targetID, target) }
            return try connection.output.show(
                reply,
                simple: {
                    StandardOutput.write(
                        "Leadership transferred from \(NumberText.hex(leader)) to \(NumberText.hex(target))\n")
                })
        }
        throw CommandFailure(
            .badArguments, "no leader endpoint given at [\(endpoints.joined(separator: " "))]",
            hint: "List all members in --endpoints, or find the leader: etcdctl endpoint status --cluster -w table")
    }

    // MARK: Downgrade

    private static let downgrade = Command(
        "downgrade", "Downgrades the cluster to an earlier minor version",
        commands: [
            step("validate", "Checks whether the cluster can be downgraded to a version", action: .validate),
            step("enable", "Starts a downgrade to a version", action: .enable),
            step("cancel", "Cancels the downgrade in progress", action: .cancel),
        ])

    private static func step(_ name: String, _ summary: String, action: DowngradeAction) -> Command {
        let needsVersion = action != .cancel
        return Command(cluster: name, needsVersion ? "<TARGET_VERSION>" : "", summary) { invocation in
            let arguments = invocation.arguments
            if needsVersion {
                guard let version = arguments.first else {
                    throw CommandFailure(.badArguments, "TARGET_VERSION not provided")
                }
                guard arguments.count == 1 else { throw CommandFailure(.badArguments, "too many arguments") }
                guard !version.isEmpty else { throw CommandFailure(.badArguments, "target version not provided") }
            }
            let connection = try await Connection(invocation)
            let reply = try await connection.call(.downgrade) {
                $0.varint(Fields.DowngradeRequest.action, action.rawValue)
                if needsVersion { $0.string(Fields.DowngradeRequest.version, arguments[0]) }
            }
            let version = try reply.message(Fields.DowngradeResponse.self).text(.version)
            try connection.output.show(
                reply, simple: { StandardOutput.write("Downgrade \(name) success, cluster version \(version)\n") })
        }
    }

    // MARK: Snapshots

    private static let snapshot = Command(
        "snapshot", "Saves, restores and inspects snapshots", commands: [save] + OfflineCommands.snapshot)

    private static let save = Command(
        cluster: "save", "<filename>", "Saves a snapshot of one member to a file"
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "snapshot save expects one argument <filename>")
        }
        let path = invocation.arguments[0]
        let connection = try await Connection(invocation)
        let endpoints = try await connection.eachEndpoint(ofCluster: false)
        guard endpoints.count == 1 else {
            throw CommandFailure(
                .interrupted,
                "snapshot must be requested to one selected node, not multiple [\(endpoints.joined(separator: " "))]")
        }
        do {
            let limit = connection.invocation.has(GlobalFlags.commandTimeout) ? try connection.commandTimeout : nil
            if let limit {
                try await connection.reach(within: limit)
            } else {
                try await connection.withLongTimeout(connection.reach)
            }
            let saved = try await within(limit) {
                var progress = ProgressLine { NumberText.size($0) }
                defer { progress.finish() }
                return try await connection.etcd.maintenance.saveSnapshot(to: path) { written, left in
                    progress.update(written, of: written + left)
                }
            }
            StandardOutput.write("Snapshot saved at \(path)\n")
            if !saved.version.isEmpty { StandardOutput.write("Server version \(saved.version)\n") }
        } catch {
            let failure = CommandFailure(error)
            throw failure.reworded(exitCode: CommandFailure.Code.interrupted.rawValue, failure.description)
        }
    }.with {
        $0.examples = """
              # Save a snapshot of the member at 10.0.0.1, named after today's date
              etcdctl --endpoints=10.0.0.1:2379 snapshot save backup-$(date +%F).db
            """
    }
}
