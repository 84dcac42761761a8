import EtcdClient
import EtcdCommandLine
import EtcdPlainHTTP
import EtcdRelease
import NIOHTTP1

/// The commands that `etcdctl` has with `ETCDCTL_API=2`.
enum Version2 {
    // MARK: Flags

    private static let noSync = Flag("no-sync", nil, false, "no effect: only the given endpoints are ever used")
    private static let form = Flag("output", "o", "simple", "output format: simple, extended or json")
    private static let endpoints = Flag(
        "endpoints", nil, ["http://127.0.0.1:2379", "http://127.0.0.1:4001"], "comma-separated member endpoints")
    private static let endpoint = Flag("endpoint", nil, [String](), "former name of --endpoints")
    private static let peers = Flag("peers", "C", [String](), "former name of --endpoints")
    private static let domain = Flag("discovery-srv", "D", "", "DNS domain whose SRV records list the endpoints")
    private static let insecureDiscovery = Flag(
        "insecure-discovery", nil, false, "also accept discovered endpoints without TLS")
    private static let certificate = Flag("cert-file", nil, "", "TLS client certificate file")
    private static let key = Flag("key-file", nil, "", "private key file for --cert-file")
    private static let trusted = Flag(
        "ca-file", nil, "", "CA file for verifying server certificates")
    private static let user = Flag("username", "u", "", "name[:password] to authenticate with")
    private static let timeout = Flag("timeout", nil, Duration.seconds(2), "timeout for each request")
    private static let totalTimeout = Flag(
        "total-timeout", nil, Duration.seconds(5), "timeout for the whole command, except watch")

    private static let flags: [AnyFlag] = [
        noSync.definition, form.definition, endpoints.definition, certificate.definition, key.definition,
        trusted.definition, user.definition, timeout.definition, totalTimeout.definition, endpoint.definition,
        peers.definition, domain.definition, insecureDiscovery.definition,
    ]

    static let tool = Tool(root)

    private static let root = Command(
        "etcdctl", "Command-line client for etcd's v2 API.",
        commands: [
            ls, get, write("set", "Writes a key", [swapValue, swapIndex]), write("mk", "Creates a key", [inOrder]),
            write("update", "Updates an existing key"), folder("mkdir", "Creates a directory", exists: "false"),
            folder("setdir", "Creates a directory or changes its TTL"),
            folder("updatedir", "Changes a directory's TTL", exists: "true"), remove, removeFolder, watch,
            members, clusterHealth, version,
        ]
    ).with { $0.sharedFlags = flags }

    private static let version = Command("version", "", "Shows the version of this tool") { _ in
        StandardOutput.write("etcdctl version: \(Control.version)\nAPI version: 2\n\(Release.line)\n")
    }

    /// Normalizes the words for the parser: the v2 tool also accepts long flags with one dash, and `--version`.
    static func usualForm(of words: [String]) -> [String] {
        if let first = words.first, ["--version", "-version", "-v"].contains(first) { return [version.name] }
        let all = flags + root.commands.flatMap(\.flags)
        var result: [String] = []
        var rest = words[...]
        while let word = rest.popFirst() {
            guard word != "--" else { return result + [word] + rest }
            let (name, value) = RawText.cut(word, at: "=")
            let flag = all.first { flag in
                name == "-\(flag.name)" || name == "--\(flag.name)" || flag.letter.map { name == "-\($0)" } ?? false
            }
            result.append(flag.map { name == "-\($0.name)" } == true ? "-" + word : word)
            if flag?.isSwitch == false, value == nil, let next = rest.popFirst() { result.append(next) }
        }
        return result
    }

    private static func command(
        _ name: String, _ parameters: String, _ summary: String, flags: [AnyFlag] = [],
        _ action: @escaping @Sendable (Invocation, Version2Client) async throws -> Void
    ) -> Command {
        Command(name, parameters, summary, flags: flags) { invocation in
            do {
                try await action(invocation, try await client(invocation))
            } catch let failure as Version2Failure {
                StandardOutput.flush()
                complain("Error:  \(failure.description)")
                throw CommandFailure(exitCode: failure.code.rawValue)
            }
        }
    }

    private static func addresses(_ invocation: Invocation) async throws -> [Etcd.Endpoint] {
        guard invocation[domain].isEmpty else {
            let found = try await Etcd.Endpoint.discover(domain: invocation[domain], name: nil)
            return found.filter { invocation[insecureDiscovery] || $0.isSecure == true }
        }
        let names = [endpoints, endpoint, peers]
        let given = names.first { invocation.isTyped($0) } ?? names.first { invocation.has($0) } ?? endpoints
        return try Etcd.Endpoint.list(invocation[given].joined(separator: ",")).map {
            $0.isSecure == nil ? try Etcd.Endpoint("http://\($0)") : $0
        }
    }

    private static func client(_ invocation: Invocation) async throws -> Version2Client {
        let invocation = try invocation.reading(flags, prefersTyped: true, from: GlobalFlags.variable)
        func file(_ flag: Flag<String>) -> Etcd.TLS.Material? {
            invocation[flag].isEmpty ? nil : .file(invocation[flag])
        }
        let tls = Etcd.TLS(trusting: file(trusted), certificate: file(certificate), key: file(key))
        let hasTLS = tls.trusted != nil || tls.certificate != nil
        return Version2Client(
            endpoints: try await addresses(invocation),
            tls: hasTLS ? tls : nil,
            credentials: try Invocation.credentials(invocation[user], "", prompt: "Password: "),
            timeout: invocation[totalTimeout])
    }

    private static func key(_ invocation: Invocation) throws(Version2Failure) -> String {
        guard let key = invocation.arguments.first else { throw Version2Failure(.badArguments, "key required") }
        return key
    }

    private static func value(_ invocation: Invocation) throws -> String {
        if invocation.arguments.count > 1 { return invocation.arguments[1] }
        let value = try StandardInput.rest()
        guard !value.isEmpty else { throw Version2Failure(.badArguments, "value required") }
        return RawText.decode(value)
    }

    // MARK: Output

    private static func show(
        _ answer: (response: Version2Client.Response, index: String), _ invocation: Invocation
    ) {
        let (response, index) = answer
        let (node, previous) = (response.node, response.prevNode)
        switch invocation[form] {
        case "simple":
            let isDeletion = response.action == "delete"
            StandardOutput.write(isDeletion ? "PrevNode.Value: \(previous?.value ?? "")\n" : "\(node?.value ?? "")\n")
        case "extended":
            StandardOutput.write(
                "Key: \(node?.key ?? "")\nCreated-Index: \(node?.createdIndex ?? 0)\n"
                    + "Modified-Index: \(node?.modifiedIndex ?? 0)\n")
            if let previous { StandardOutput.write("PrevNode.Value: \(previous.value ?? "")\n") }
            StandardOutput.write("TTL: \(node?.ttl ?? 0)\nIndex: \(index)\n")
            if response.action != "delete" { StandardOutput.write("\n\(node?.value ?? "")\n") }
        case "json":
            StandardOutput.write(
                "{\"action\":\(ClientJSON.text(response.action)),\"node\":\(json(node)),\"prevNode\":\(json(previous))}\n"
            )
        default: complain("Unsupported output format: \(invocation[form])")
        }
        StandardOutput.flush()
    }

    private static func json(_ node: Version2Client.Response.Node?) -> String {
        guard let node else { return "null" }
        var fields = ["\"key\":\(ClientJSON.text(node.key ?? ""))"]
        if node.dir == true { fields.append("\"dir\":true") }
        fields.append("\"value\":\(ClientJSON.text(node.value ?? ""))")
        fields.append("\"nodes\":\(node.nodes.map { "[\($0.map { json($0) }.joined(separator: ","))]" } ?? "null")")
        fields.append("\"createdIndex\":\(node.createdIndex ?? 0)")
        fields.append("\"modifiedIndex\":\(node.modifiedIndex ?? 0)")
        if let expiration = node.expiration { fields.append("\"expiration\":\(ClientJSON.text(expiration))") }
        if let ttl = node.ttl, ttl != 0 { fields.append("\"ttl\":\(ttl)") }
        return "{\(fields.joined(separator: ","))}"
    }

    // MARK: Reading

    private static let sort = Flag("sort", nil, false, "sort by key")
    private static let recursive = Flag("recursive", "r", false, "include everything below the key")
    private static let marksFolders = Flag("folders", "p", false, "append a slash to directories")
    private static let quorum = Flag("quorum", "q", false, "make a quorum read")

    private static func reading(_ key: String, _ invocation: Invocation) -> Version2Client.Request {
        Version2Client.Request(
            path: key,
            query: [
                ("quorum", "\(invocation[quorum])"), ("recursive", "\(invocation[recursive])"),
                ("sorted", "\(invocation[sort])"),
            ])
    }

    private static let ls = command(
        "ls", "[key]", "Lists a directory",
        flags: [sort.definition, recursive.definition, marksFolders.definition, quorum.definition]
    ) { invocation, client in
        let answer = try await client.keys(reading(invocation.arguments.first ?? "/", invocation))
        guard invocation[form] == "simple" else { return show(answer, invocation) }
        if let node = answer.response.node, node.dir != true { StandardOutput.write("\(node.key ?? "")\n") }
        func list(_ nodes: [Version2Client.Response.Node]?) {
            for node in nodes ?? [] {
                StandardOutput.write("\(node.key ?? "")\(node.dir == true && invocation[marksFolders] ? "/" : "")\n")
                list(node.nodes)
            }
        }
        list(answer.response.node?.nodes)
    }

    private static let get = command(
        "get", "<key>", "Shows a key's value", flags: [sort.definition, quorum.definition]
    ) { invocation, client in
        let answer = try await client.keys(reading(try key(invocation), invocation))
        guard answer.response.node?.dir != true else {
            complain("\(answer.response.node?.key ?? ""): is a directory")
            throw CommandFailure(exitCode: 1)
        }
        show(answer, invocation)
    }

    private static let forever = Flag("forever", "f", false, "keep running until interrupted")
    private static let afterIndex = Flag("after-index", nil, 0, "watch for changes after this index")

    private static let watch = command(
        "watch", "<key>", "Waits for a key to change",
        flags: [forever.definition, afterIndex.definition, recursive.definition]
    ) { invocation, client in
        let key = try key(invocation)
        var next = invocation[afterIndex] > 0 ? UInt64(invocation[afterIndex]) + 1 : 0
        while true {
            var request = Version2Client.Request(
                path: key, query: [("recursive", "\(invocation[recursive])"), ("wait", "true")])
            if next > 0 { request.query.append(("waitIndex", "\(next)")) }
            request.isEndless = true
            let answer = try await client.keys(request)
            next = (answer.response.node?.modifiedIndex ?? next) + 1
            if answer.response.node?.dir == true { continue }
            if invocation[recursive] {
                StandardOutput.write("[\(answer.response.action)] \(answer.response.node?.key ?? "")\n")
            }
            show(answer, invocation)
            if !invocation[forever] { return }
        }
    }

    // MARK: Writing

    private static let ttl = Flag("ttl", nil, 0, "TTL in seconds; 0 means none")
    private static let swapValue = Flag("swap-with-value", nil, "", "write only if the key has this value").definition
    private static let swapIndex = Flag("swap-with-index", nil, 0, "write only if the key has this modified index")
        .definition
    private static let inOrder = Flag("in-order", nil, false, "create an in-order key in the directory <key>")
        .definition

    private static func write(_ name: String, _ summary: String, _ flags: [AnyFlag] = []) -> Command {
        command(name, "<key> <value>", summary, flags: flags + [ttl.definition]) { invocation, client in
            var request = Version2Client.Request(path: try key(invocation), method: .PUT)
            request.form = [("value", try value(invocation))]
            if invocation[ttl] > 0 { request.form.append(("ttl", "\(invocation[ttl])")) }
            if name == "update" { request.query.append(("prevExist", "true")) }
            if name == "mk" {
                if invocation.text(of: inOrder) == "true" {
                    request.method = .POST
                } else {
                    request.query.append(("prevExist", "false"))
                }
            }
            let (present, index) = (invocation.text(of: swapValue), invocation.text(of: swapIndex))
            if name == "set", !present.isEmpty { request.query.append(("prevValue", present)) }
            if name == "set", !index.isEmpty, index != "0" { request.query.append(("prevIndex", index)) }
            show(try await client.keys(request), invocation)
        }
    }

    private static func folder(_ name: String, _ summary: String, exists: String? = nil) -> Command {
        command(name, "<key>", summary, flags: [ttl.definition]) { invocation, client in
            var request = Version2Client.Request(path: try key(invocation), method: .PUT)
            request.query = [("dir", "true")] + (exists.map { [("prevExist", $0)] } ?? [])
            if invocation[ttl] > 0 { request.form = [("ttl", "\(invocation[ttl])")] }
            let answer = try await client.keys(request)
            if invocation[form] != "simple" { show(answer, invocation) }
        }
    }

    private static let isFolder = Flag("dir", nil, false, "also remove an empty directory")
    private static let withValue = Flag("with-value", nil, "", "remove only if the key has this value")
    private static let withIndex = Flag("with-index", nil, 0, "remove only if the key has this modified index")

    private static let remove = command(
        "rm", "<key>", "Removes a key or a directory",
        flags: [isFolder.definition, recursive.definition, withValue.definition, withIndex.definition]
    ) { invocation, client in
        var query: [(String, String)] = []
        if invocation[isFolder] { query.append(("dir", "true")) }
        if invocation[recursive] { query.append(("recursive", "true")) }
        if !invocation[withValue].isEmpty { query.append(("prevValue", invocation[withValue])) }
        if invocation[withIndex] > 0 { query.append(("prevIndex", "\(invocation[withIndex])")) }
        try await remove(query, invocation, client)
    }

    private static let removeFolder = command(
        "rmdir", "<key>", "Removes a key or an empty directory"
    ) { invocation, client in
        try await remove([("dir", "true")], invocation, client)
    }

    private static func remove(
        _ query: [(String, String)], _ invocation: Invocation, _ client: Version2Client
    ) async throws {
        let answer = try await client.keys(
            Version2Client.Request(path: try key(invocation), method: .DELETE, query: query))
        if answer.response.node?.dir != true || invocation[form] != "simple" { show(answer, invocation) }
    }

    // MARK: Members

    private static let members = Command(
        "member", "Shows the cluster's membership", commands: [listMembers])

    private static let listMembers = command("list", "", "Shows all members") { invocation, client in
        guard invocation.arguments.isEmpty else {
            complain("No arguments accepted")
            throw CommandFailure(exitCode: 1)
        }
        let leader = try await client.send(Version2Client.Request(path: "/v2/members/leader"))
        let leaderID = (try? Etcd.Bytes(leader.body).decoded(as: Version2Client.Members.Member.self))?.id
        for member in try await client.members() {
            let peers = (member.peerURLs ?? []).joined(separator: ",")
            if member.name.isEmpty {
                StandardOutput.write("\(member.id)[unstarted]: peerURLs=\(peers)\n")
            } else {
                StandardOutput.write(
                    "\(member.id): name=\(member.name) peerURLs=\(peers) "
                        + "clientURLs=\((member.clientURLs ?? []).joined(separator: ",")) isLeader=\(member.id == leaderID)\n"
                )
            }
        }
    }

    private static let clusterHealth = command(
        "cluster-health", "", "Checks the health of each member", flags: [forever.definition]
    ) { invocation, client in
        let members: [Version2Client.Members.Member]
        do {
            members = try await client.members()
        } catch {
            StandardOutput.write("cluster may be unhealthy: failed to list members\n")
            throw error
        }
        while true {
            var healthy = 0
            for member in members where try await isHealthy(member, client) { healthy += 1 }
            let state = healthy == members.count ? "healthy" : healthy == 0 ? "unavailable" : "degraded"
            StandardOutput.write("cluster is \(state)\n")
            guard invocation[forever] else {
                guard healthy == members.count else {
                    throw CommandFailure(exitCode: Version2Failure.Code.notHealthy.rawValue)
                }
                return
            }
            StandardOutput.write("\nnext check after 10 second...\n\n")
            StandardOutput.flush()
            try await Task.sleep(for: .seconds(10))
        }
    }

    private static func isHealthy(
        _ member: Version2Client.Members.Member, _ client: Version2Client
    ) async throws -> Bool {
        let urls = member.clientURLs ?? []
        guard !urls.isEmpty else {
            StandardOutput.write("member \(member.id) is unreachable: no available published client urls\n")
            return false
        }
        for url in urls {
            do {
                let reply = try await PlainRequest(endpoint: try Etcd.Endpoint(url), path: "/health").send(
                    tls: client.tls)
                let text = String(decoding: reply.body, as: UTF8.self)
                let isHealthy = text.contains("\"health\":\"true\"") || text.contains("\"health\":true")
                StandardOutput.write(
                    "member \(member.id) is \(isHealthy ? "healthy: got healthy" : "unhealthy: got unhealthy") result from "
                        + "\(url)\n")
                return isHealthy
            } catch {
                StandardOutput.write("failed to check the health of member \(member.id) on \(url): \(error)\n")
            }
        }
        StandardOutput.write(
            "member \(member.id) is unreachable: [\(urls.joined(separator: " "))] are all unreachable\n")
        return false
    }
}
