// Settings end up in logs, by `print`, `dump` and string interpolation. None of these shows a password or a token.

private let hidden = "(hidden)"

extension Etcd.Credentials: CustomStringConvertible, CustomReflectable {
    public var description: String { "Credentials(user: \(user.debugDescription), password: \(hidden))" }
    public var customMirror: Swift.Mirror { Swift.Mirror(self, children: ["user": user, "password": hidden]) }
}

extension Etcd.Configuration: CustomStringConvertible, CustomReflectable {
    public var description: String {
        let fields = customMirror.children.map { "\($0.label ?? ""): \($0.value)" }
        return "Configuration(\(fields.joined(separator: ", ")))"
    }

    public var customMirror: Swift.Mirror {
        Swift.Mirror(
            self,
            children: [
                "endpoints": endpoints, "tls": tls as Any, "credentials": credentials as Any,
                "token": token.map { _ in hidden } as Any, "timeout": timeout as Any, "connectTimeout": connectTimeout,
                "keepaliveInterval": keepaliveInterval, "keepaliveTimeout": keepaliveTimeout,
                "requiresLeader": requiresLeader, "synchronizationInterval": synchronizationInterval as Any,
                "watchBufferBytes": watchBufferBytes,
            ])
    }
}

/// Whatever holds a client, such as a session or a watch, shows it through this.
extension EngineOwner: CustomReflectable {
    var customMirror: Swift.Mirror { Swift.Mirror(self, children: ["configuration": engine.configuration]) }
}

extension Engine: CustomReflectable {
    var customMirror: Swift.Mirror { Swift.Mirror(self, children: ["configuration": configuration]) }
}
