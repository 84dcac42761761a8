import EtcdCommandLine
import EtcdMessages
import EtcdWireFormat

/// `etcdctl role`.
enum Role {
    private static let prefix = Flag("prefix", nil, false, "match all keys with the given prefix")
    private static let fromKey = Flag("from-key", nil, false, "match all keys from the given key on, in byte order")
    private static let flags: [AnyFlag] = [prefix.definition, fromKey.definition]

    static let command = Command(
        "role", "Manages roles and their permissions", commands: [add, delete, get, list, grant, revoke])

    private static let add = Command(cluster: "add", "<role name>", "Adds a role") { invocation in
        try await User.simple(
            invocation, .roleAdd, Fields.AuthRoleAddRequest.self,
            "role add command requires role name as its argument", hasFields: true
        ) { "Role \($0[0]) created" }
    }

    private static let delete = Command(cluster: "delete", "<role name>", "Removes a role") { invocation in
        try await User.simple(
            invocation, .roleDelete, Fields.AuthRoleDeleteRequest.self,
            "role delete command requires role name as its argument", hasFields: true
        ) { "Role \($0[0]) deleted" }
    }

    private static let get = Command(cluster: "get", "<role name>", "Shows a role's permissions") { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "role get command requires role name as its argument")
        }
        let connection = try await Connection(invocation)
        let name = invocation.arguments[0]
        try show(name, try await ask(name, connection), connection.output)
    }

    private static let list = Command(cluster: "list", "", "Shows all roles") { invocation in
        guard invocation.arguments.isEmpty else {
            throw CommandFailure(.badArguments, "role list command requires no arguments")
        }
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.roleList, isRepeatable: true, .answer)
        let message = try reply.message(Fields.AuthRoleListResponse.self)
        let output = connection.output
        try output.show(
            reply, simple: { for role in message.texts(.roles) { StandardOutput.write("\(role)\n") } },
            fields: {
                output.headerFields(try message.header)
                let roles = message.all(.roles).map { " " + output.quoted($0) }
                StandardOutput.write("\"Roles\" :\(roles.joined())\n")
            })
    }

    private static let grant = Command(
        cluster: "grant-permission", "[options] <role name> <permission type> <key> [endkey]",
        "Grants a role read, write or readwrite permission on a key or range", flags: flags
    ) { invocation in
        let arguments = invocation.arguments
        guard arguments.count >= 3 else {
            throw CommandFailure(
                .badArguments,
                "role grant command requires role name, permission type, and key [endkey] as its argument")
        }
        guard let kind = PermissionKind.allCases.first(where: { $0.name == arguments[1].uppercased() }) else {
            throw CommandFailure(.badArguments, "invalid permission type: \(arguments[1])")
        }
        let (key, end) = try range(Array(arguments.dropFirst(2)), invocation)
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.roleGrantPermission, .answer) {
            $0.string(Fields.AuthRoleGrantPermissionRequest.name, arguments[0])
            $0.message(Fields.AuthRoleGrantPermissionRequest.perm) {
                $0.varint(Fields.Permission.permType, kind.rawValue)
                $0.bytes(Fields.Permission.key, key)
                $0.bytes(Fields.Permission.rangeEnd, end)
            }
        }
        try User.show(reply, connection.output, "Role \(arguments[0]) updated", hasFields: true)
    }

    private static let revoke = Command(
        cluster: "revoke-permission", "<role name> <key> [endkey]", "Revokes one of a role's permissions", flags: flags
    ) { invocation in
        let arguments = invocation.arguments
        guard arguments.count >= 2 else {
            throw CommandFailure(
                .badArguments,
                "role revoke-permission command requires role name and key [endkey] as its argument")
        }
        let (key, end) = try range(Array(arguments.dropFirst()), invocation)
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.roleRevokePermission, .answer) {
            $0.string(Fields.AuthRoleRevokePermissionRequest.role, arguments[0])
            $0.bytes(Fields.AuthRoleRevokePermissionRequest.key, key)
            $0.bytes(Fields.AuthRoleRevokePermissionRequest.rangeEnd, end)
        }
        let keys =
            switch end {
            case []: "key \(arguments[1])"
            case [0]: "range [\(arguments[1]), <open ended>"
            default: "range [\(arguments[1]), \(RawText.decode(end)))"
            }
        try User.show(
            reply, connection.output, "Permission of \(keys) is revoked from role \(arguments[0])", hasFields: true)
    }

    /// The range that a permission covers.
    private static func range(
        _ arguments: [String], _ invocation: Invocation
    ) throws(CommandFailure) -> (key: [UInt8], end: [UInt8]) {
        let (wantsPrefix, wantsRest) = (invocation[prefix], invocation[fromKey])
        func refuse(_ text: String) -> CommandFailure { CommandFailure(.badArguments, text) }
        let key = RawText.bytes(arguments[0])
        guard !wantsPrefix || !wantsRest || (arguments.count > 1 && !key.isEmpty) else {
            throw refuse("--from-key and --prefix flags are mutually exclusive")
        }
        // The empty key is invalid. With a flag it means all keys.
        guard !key.isEmpty else { return ([0], wantsPrefix || wantsRest ? [0] : []) }
        guard arguments.count > 1 else {
            return (key, wantsPrefix ? KeySelection.end(ofPrefix: key) : wantsRest ? [0] : [])
        }
        guard !wantsPrefix else { throw refuse("unexpected endkey argument with --prefix flag") }
        guard !wantsRest else { throw refuse("unexpected endkey argument with --from-key flag") }
        return (key, RawText.bytes(arguments[1]))
    }

    // MARK: Permissions

    static func ask(_ name: String, _ connection: Connection) async throws -> Reply {
        try await connection.call(.roleGet, isRepeatable: true, .answer) {
            $0.string(Fields.AuthRoleGetRequest.role, name)
        }
    }

    static func show(_ name: String, _ reply: Reply, _ output: Output) throws {
        let message = try reply.message(Fields.AuthRoleGetResponse.self)
        let permissions = try message.messages(.perm, of: Fields.Permission.self)
        try output.show(
            reply,
            simple: {
                StandardOutput.write("Role \(name)\n")
                // This role may do everything, and needs no permissions for it.
                let isRoot = name == "root" && permissions.isEmpty
                for (heading, kind) in [("KV Read:", PermissionKind.read), ("KV Write:", .write)] {
                    StandardOutput.write("\(heading)\n")
                    if isRoot { StandardOutput.write("\t[, <open ended>\n") }
                    for permission in permissions
                    where [kind, .readWrite].contains(PermissionKind(rawValue: permission.number(.permType))) {
                        show(permission)
                    }
                }
            },
            fields: {
                output.headerFields(try message.header)
                for permission in permissions {
                    let kind = permission.number(.permType)
                    StandardOutput.write("\"PermType\" :  \(PermissionKind(rawValue: kind)?.name ?? String(kind))\n")
                    output.quotedField("Key", permission.bytes(.key))
                    output.quotedField("RangeEnd", permission.bytes(.rangeEnd))
                }
            })
    }

    private static func show(_ permission: Message<Fields.Permission>) {
        let (key, end) = (permission.bytes(.key), permission.bytes(.rangeEnd))
        let name = RawText.decode(key)
        guard !end.isEmpty else { return StandardOutput.write("\t\(name)\n") }
        let range = end == [0] ? "[\(name), <open ended>" : "[\(name), \(RawText.decode(end)))"
        let isPrefix = !key.isEmpty && KeySelection.end(ofPrefix: key) == end
        StandardOutput.write("\t\(range)\(isPrefix ? " (prefix \(name))" : "")\n")
    }
}
