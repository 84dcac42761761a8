import EtcdClient
import EtcdCommandLine
import EtcdMessages

/// `etcdctl auth`.
enum Authentication {
    static let command = Command(
        "auth", "Turns the need of a user on and off", commands: [enable, disable, status])

    private static let enable = Command(cluster: "enable", "", "Lets only users in from now on") { invocation in
        let connection = try await connection(invocation, "enable")
        let rootRoleMissing = EtcdMessages.EtcdError.rootRoleNotExist.message
        do {
            _ = try await connection.call(.authEnable)
        } catch let error as EtcdClient.EtcdError where error.message == rootRoleMissing {
            // The user root is there, so its role can be given to it.
            _ = try await connection.call(.roleAdd) { $0.string(Fields.AuthRoleAddRequest.name, "root") }
            _ = try await connection.call(.userGrantRole) {
                $0.string(Fields.AuthUserGrantRoleRequest.user, "root")
                $0.string(Fields.AuthUserGrantRoleRequest.role, "root")
            }
            _ = try await connection.call(.authEnable)
        }
        StandardOutput.write("Authentication Enabled\n")
    }

    private static let disable = Command(cluster: "disable", "", "Lets everyone in from now on") { invocation in
        _ = try await connection(invocation, "disable").call(.authDisable)
        StandardOutput.write("Authentication Disabled\n")
    }

    private static let status = Command(cluster: "status", "", "Says whether a user is needed") { invocation in
        let connection = try await connection(invocation, "status")
        let reply = try await connection.call(.authStatus, isRepeatable: true)
        let message = try reply.message(Fields.AuthStatusResponse.self)
        try connection.output.show(
            reply,
            simple: {
                StandardOutput.write(
                    "Authentication Status: \(message.flag(.enabled))\nAuthRevision: \(message.number(.authRevision))\n"
                )
            })
    }

    private static func connection(_ invocation: Invocation, _ name: String) async throws -> Connection {
        guard invocation.arguments.isEmpty else {
            throw CommandFailure(.badArguments, "auth \(name) command does not accept any arguments")
        }
        return try await Connection(invocation)
    }
}
