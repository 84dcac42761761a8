import EtcdCommandLine
import EtcdGoText
import EtcdMembership
import EtcdMessages
import EtcdWireFormat

/// `etcdctl member replace`: carries out what a ``Replacement`` decides.
enum MemberReplace {
    private static let peerURLs = Flag("peer-urls", nil, [String](), "the new member's peer URLs, comma-separated")
    private static let learner = Flag("learner", nil, false, "leave the new member a learner")
    private static let removed = Flag("removed", nil, false, "go on although no member has this name any more")
    private static let stopped = Flag(
        "stopped", nil, "", "the old member's ID, if you have seen it stopped and no metrics can show that")
    private static let noWait = Flag(
        "no-wait", nil, false, "end when the new member can be started; the same command without this flag promotes it")
    private static let timeout = Flag("timeout", nil, Duration.seconds(3600), "how long to wait for the new member")

    /// Between two looks at the cluster while there is nothing to do.
    private static let pause = Duration.milliseconds(500)

    static let command = Command(
        cluster: "replace", "<memberName> --peer-urls=<urls> [options]",
        "Removes a dead member, adds a learner in its place, and promotes it when it has caught up",
        flags: [
            peerURLs.definition, learner.definition, removed.definition, stopped.definition, noWait.definition,
            timeout.definition,
            Surveyor.metricsFlag.definition,
        ]
    ) { invocation in
        let wish = try wish(invocation)
        let connection = try await Connection(invocation)
        guard [.simple, .json].contains(connection.output.form) else { throw connection.output.refusal }
        try await run(wish, connection)
    }.with {
        $0.isAddition = true
        $0.details = """
            Removes a dead member, adds a learner in its place, prints the settings to start it with, and promotes it when it
            has caught up. It refuses unless the member is shown to be down, and if the quorum would be at risk. After an
            interruption, run it again: it continues where the cluster is.
            """
    }

    private static func wish(_ invocation: Invocation) throws(CommandFailure) -> Replacement.Wish {
        guard invocation.arguments.count == 1, let name = invocation.arguments.first else {
            throw CommandFailure(.badArguments, "member replace needs one argument, the member's name")
        }
        guard Replacement.isUsable(name: name) else {
            throw CommandFailure(.badArguments, "a member's name cannot be empty, or contain , = or control characters")
        }
        guard !invocation[peerURLs].isEmpty else {
            throw CommandFailure(
                .badArguments, "member peer urls not provided", hint: "etcdctl member list shows the old member's.")
        }
        // The cluster would look at them only when the old member is gone.
        var urls: Set<String> = []
        for text in invocation[peerURLs] {
            do { urls.insert(try ServiceURL(parsing: text).text) } catch {
                throw CommandFailure(.badArguments, "--peer-urls: \(error)")
            }
        }
        let id = UInt64(invocation[stopped], radix: 16)
        guard id != nil || invocation[stopped].isEmpty else {
            throw CommandFailure(.badArguments, "--stopped needs a member's ID, as etcdctl member list shows it")
        }
        return Replacement.Wish(
            name: name, peerURLs: urls.sorted(), staysLearner: invocation[learner], isRemoved: invocation[removed],
            stopped: id)
    }

    private static func run(_ wish: Replacement.Wish, _ connection: Connection) async throws {
        let surveyor = try Surveyor(connection)
        let began = ContinuousClock.now
        var replacement = Replacement(wish)
        var said: Set<String> = []
        func say(_ text: String) { if said.insert(text).inserted { complain(TerminalText.oneLine(text)) } }
        while true {
            switch replacement.next(ClusterView(await surveyor.members()), now: .now - began) {
            case .change(let change, let url):
                let (method, request, report) = request(for: change, wish)
                let outcome = await surveyor.calls.call(
                    url, method, request, isRepeatable: false, timeout: connection.answerTimeout)
                if let obstacle = outcome.failure { replacement.failed(obstacle) } else { say(report) }
            case .announce(let id, let cluster):
                say("Unless it runs already, start \(wish.name) with an empty data directory and these settings:")
                announce(id, cluster, wish, connection.output)
                if connection.invocation[noWait] { return say("Then run this command again without --no-wait.") }
            case .wait(let reason):
                say(
                    (reason.hasPrefix(wish.name + " ") ? reason : reason.prefix(1).uppercased() + reason.dropFirst())
                        + " …")
                try await Task.sleep(for: pause)
            case .done(let id, let text):
                let json = "{\"member\":\"\(NumberText.hex(id))\",\"done\":true}\n"
                let line = "Member \(NumberText.hex(id)) (\(wish.name)) \(text)\n"
                StandardOutput.write(connection.output.form == .json ? json : line)
                return StandardOutput.flush()
            case .refuse(let reason): throw CommandFailure(.error, TerminalText.oneLine(reason))
            }
            guard .now - began < connection.invocation[timeout] else {
                let limit = GoDuration.text(connection.invocation[timeout])
                throw CommandFailure(
                    .error, "\(wish.name) is not replaced after \(limit); run the command again to go on")
            }
        }
    }

    static func request(
        for change: Replacement.Change, _ wish: Replacement.Wish
    ) -> (EtcdMethod, WireWriter, report: String) {
        var request = WireWriter()
        switch change {
        case .remove(let id):
            request.varint(Fields.MemberRemoveRequest.id, id)
            return (.memberRemove, request, "Removed the old member \(NumberText.hex(id)).")
        case .addLearner:
            for url in wish.peerURLs { request.alwaysBytes(Fields.MemberAddRequest.peerURLs, Array(url.utf8)) }
            request.bool(Fields.MemberAddRequest.isLearner, true)
            return (.memberAdd, request, "Added a learner in its place.")
        case .promote(let id):
            request.varint(Fields.MemberPromoteRequest.id, id)
            return (.memberPromote, request, "Promoted the learner.")
        }
    }

    /// The lines of `member add`, which both a shell and systemd read.
    private static func announce(_ id: UInt64, _ cluster: String, _ wish: Replacement.Wish, _ output: Output) {
        let settings = [
            ("ETCD_NAME", wish.name), ("ETCD_INITIAL_CLUSTER", cluster),
            ("ETCD_INITIAL_ADVERTISE_PEER_URLS", wish.peerURLs.joined(separator: ",")),
            ("ETCD_INITIAL_CLUSTER_STATE", "existing"),
        ]
        if output.form == .json {
            let fields = settings.map { "\"\($0)\":\(ClientJSON.text($1))" }.joined(separator: ",")
            StandardOutput.write("{\"member\":\"\(NumberText.hex(id))\",\"settings\":{\(fields)}}\n")
        } else {
            for (name, value) in settings {
                let escaped = TerminalText.oneLine(value).unicodeScalars.map {
                    "\"\\$`".unicodeScalars.contains($0) ? "\\\($0)" : "\($0)"
                }
                StandardOutput.write("\(name)=\"\(escaped.joined())\"\n")
            }
        }
        StandardOutput.flush()
    }
}
