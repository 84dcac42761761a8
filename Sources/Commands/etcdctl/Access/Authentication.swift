import EtcdClient
import EtcdCommandLine
import EtcdMessages

/// `etcdctl auth`.
enum Authentication {
    static let command = Command(
        "auth", "Enables or disables authentication, or shows its status", commands: [enable, disable, status])

    private static let enable = Command(cluster: "enable", "", "Turns authentication on") { invocation in
        let connection = try await connection(invocation, "enable")
        let rootRoleMissing = EtcdMessages.EtcdError.rootRoleNotExist.message
        do {
            _ = try await connection.call(.authEnable)
        } catch let error as EtcdClient.EtcdError where error.message == rootRoleMissing {
            // The root user exists, so the root role can be granted to it.
            _ = try await connection.call(.roleAdd) { $0.string(Fields.AuthRoleAddRequest.name, "root") }
            _ = try await connection.call(.userGrantRole) {
                $0.string(Fields.AuthUserGrantRoleRequest.user, "root")
                $0.string(Fields.AuthUserGrantRoleRequest.role, "root")
            }
            _ = try await connection.call(.authEnable)
        }
        StandardOutput.write("Authentication Enabled\n")
    }

    private static let disable = Command(cluster: "disable", "", "Turns authentication off") { invocation in
        _ = try await connection(invocation, "disable").call(.authDisable)
        StandardOutput.write("Authentication Disabled\n")
    }

    private static let status = Command(cluster: "status", "", "Shows whether authentication is on") { invocation in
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
