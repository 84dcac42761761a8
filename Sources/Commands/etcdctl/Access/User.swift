import EtcdCommandLine
import EtcdMessages

/// `etcdctl user`.
enum User {
    private static let interactive = Flag(
        "interactive", nil, true, "prompt for the password; if false, read it from standard input")
    private static let newPassword = Flag("new-user-password", nil, "", "password of the new user")
    private static let noPassword = Flag(
        "no-password", nil, false, "add a user without a password, for authentication by client certificate")
    private static let detail = Flag("detail", nil, false, "also show the permissions of the user's roles")

    static let command = Command(
        "user", "Manages users", commands: [add, delete, get, list, changePassword, grantRole, revokeRole])

    private static let add = Command(
        cluster: "add", "<user name or user:password> [options]", "Adds a user",
        flags: [interactive.definition, newPassword.definition, noPassword.definition]
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "user add command requires user name as its argument")
        }
        var user = invocation.arguments[0]
        var password = invocation[newPassword]
        if !invocation[noPassword], password.isEmpty {
            if case (let name, let attached?) = RawText.cut(user, at: ":") {
                guard !name.isEmpty else {
                    throw CommandFailure(.badArguments, "empty user name is not allowed")
                }
                (user, password) = (name, attached)
            } else {
                password = try readPassword(invocation, for: user)
            }
        }
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.userAdd, .answer) {
            $0.string(Fields.AuthUserAddRequest.name, user)
            if !invocation[noPassword] { $0.string(Fields.AuthUserAddRequest.password, password) }
            // Always send the options, as etcd's client does.
            $0.message(Fields.AuthUserAddRequest.options) {
                $0.bool(Fields.UserAddOptions.noPassword, invocation[noPassword])
            }
        }
        try show(reply, connection.output, "User \(user) created", hasFields: true)
    }

    /// Prompts for the password, or reads the first word of standard input.
    private static func readPassword(_ invocation: Invocation, for user: String) throws(CommandFailure) -> String {
        if invocation[interactive] { return try PasswordPrompt.askTwice(for: user) }
        return try StandardInput.line()?.split(whereSeparator: \.isWhitespace).first.map(String.init) ?? ""
    }

    private static let delete = Command(cluster: "delete", "<user name>", "Removes a user") { invocation in
        try await simple(
            invocation, .userDelete, Fields.AuthUserDeleteRequest.self,
            "user delete command requires user name as its argument", hasFields: true
        ) { "User \($0[0]) deleted" }
    }

    private static let get = Command(
        cluster: "get", "<user name> [options]", "Shows a user's roles", flags: [detail.definition]
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "user get command requires user name as its argument")
        }
        let user = invocation.arguments[0]
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.userGet, isRepeatable: true, .answer) {
            $0.string(Fields.AuthUserGetRequest.name, user)
        }
        let roles = try reply.message(Fields.AuthUserGetResponse.self).texts(.roles)
        guard invocation[detail] else {
            return try connection.output.show(
                reply,
                simple: { StandardOutput.write("User: \(user)\nRoles:\(roles.map { " \($0)" }.joined())\n") })
        }
        StandardOutput.write("User: \(user)\n")
        for role in roles {
            StandardOutput.write("\n")
            try Role.show(role, try await Role.ask(role, connection), connection.output)
        }
    }

    private static let list = Command(cluster: "list", "", "Shows all users") { invocation in
        guard invocation.arguments.isEmpty else {
            throw CommandFailure(.badArguments, "user list command requires no arguments")
        }
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.userList, isRepeatable: true, .answer)
        let users = try reply.message(Fields.AuthUserListResponse.self).texts(.users)
        try connection.output.show(reply, simple: { for user in users { StandardOutput.write("\(user)\n") } })
    }

    private static let changePassword = Command(
        cluster: "passwd", "<user name> [options]", "Changes a user's password", flags: [interactive.definition]
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "user passwd command requires user name as its argument")
        }
        let user = invocation.arguments[0]
        let password = try readPassword(invocation, for: user)
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.userChangePassword, .answer) {
            $0.string(Fields.AuthUserChangePasswordRequest.name, user)
            $0.string(Fields.AuthUserChangePasswordRequest.password, password)
        }
        try show(reply, connection.output, "Password updated", hasFields: true)
    }

    private static let grantRole = Command(
        cluster: "grant-role", "<user name> <role name>", "Grants a user a role"
    ) { invocation in
        try await simple(
            invocation, .userGrantRole, Fields.AuthUserGrantRoleRequest.self,
            "user grant command requires user name and role name as its argument",
            hasFields: true
        ) { "Role \($0[1]) is granted to user \($0[0])" }
    }

    private static let revokeRole = Command(
        cluster: "revoke-role", "<user name> <role name>", "Revokes one of a user's roles"
    ) { invocation in
        try await simple(
            invocation, .userRevokeRole, Fields.AuthUserRevokeRoleRequest.self,
            "user revoke-role requires user name and role name as its argument",
            hasFields: true
        ) { "Role \($0[1]) is revoked from user \($0[0])" }
    }

    /// Makes a call whose request fields are the arguments and whose response has only a header.
    static func simple<Field: MessageField>(
        _ invocation: Invocation, _ method: EtcdMethod, _ fields: Field.Type, _ usage: String, hasFields: Bool,
        _ done: ([String]) -> String
    ) async throws {
        let arguments = invocation.arguments
        guard arguments.count == Field.allCases.count else { throw CommandFailure(.badArguments, usage) }
        let connection = try await Connection(invocation)
        let reply = try await connection.call(method, .answer) {
            for (field, argument) in zip(Field.allCases, arguments) { $0.string(field, argument) }
        }
        try show(reply, connection.output, done(arguments), hasFields: hasFields)
    }

    static func show(_ reply: Reply, _ output: Output, _ done: String, hasFields: Bool) throws {
        try output.show(
            reply, simple: { StandardOutput.write("\(done)\n") }, fields: hasFields ? output.headerOnly(reply) : nil)
    }
}
