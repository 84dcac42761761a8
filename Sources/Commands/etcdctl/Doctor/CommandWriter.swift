import EtcdCommandLine

/// Writes `etcdctl` commands that work when they are pasted into the shell from which this one was run.
struct CommandWriter: Sendable {
    /// The connection flags that were typed, quoted, and without secrets.
    var flags: [String] = []
    /// Whether `ETCDCTL_ENDPOINTS` is set, so that the flag would be refused.
    var hasEndpointsVariable = false
    /// Whether `ETCDCTL_DISCOVERY_SRV` is set, which would override the endpoints.
    var hasDiscoveryVariable = false
    /// Whether `ETCDCTL_COMMAND_TIMEOUT` is set.
    var hasTimeoutVariable = false

    func line(_ words: [String], at endpoints: [String]) -> String {
        var variables = hasDiscoveryVariable && !endpoints.isEmpty ? ["ETCDCTL_DISCOVERY_SRV="] : []
        var rest = flags
        let list = Self.quoted(endpoints.joined(separator: ","))
        if hasEndpointsVariable, !endpoints.isEmpty {
            variables.append("ETCDCTL_ENDPOINTS=\(list)")
        } else if !endpoints.isEmpty {
            rest.insert("--endpoints=\(list)", at: 0)
        }
        if hasTimeoutVariable, words.contains(where: { $0.hasPrefix("--command-timeout=") }) {
            variables.append("ETCDCTL_COMMAND_TIMEOUT=")
        }
        return (variables + ["etcdctl"] + rest + words.map(Self.quoted)).joined(separator: " ")
    }

    /// A command for the machine of `member`, which a comment names.
    static func line(_ command: String, on member: MemberView, _ when: String? = nil) -> String {
        "\(command)  # on \(quoted(member.label))" + (when.map { ", \($0)" } ?? "")
    }

    /// `text` as one word of a shell, on one line.
    static func quoted(_ text: String) -> String {
        let bytes = RawText.bytes(text)
        func isPlain(_ byte: UInt8) -> Bool {
            let character = Character(Unicode.Scalar(byte))
            return character.isASCII && (character.isLetter || character.isNumber || "-_./:,=@+".contains(character))
        }
        if !bytes.isEmpty, bytes.allSatisfy(isPlain) { return text }
        guard TerminalText.isPlain(text) else {
            return "$'"
                + bytes.map { isPlain($0) ? "\(Unicode.Scalar($0))" : "\\x\(NumberText.hex($0, padded: 2))" }.joined()
                + "'"
        }
        // By scalars: a combining mark would hide a quote among characters.
        return "'" + text.unicodeScalars.map { $0 == "'" ? "'\\''" : String($0) }.joined() + "'"
    }
}

extension CommandWriter {
    init(_ connection: Connection) {
        let invocation = connection.invocation
        for flag in [GlobalFlags.trusted, GlobalFlags.certificate, GlobalFlags.key] where invocation.isTyped(flag) {
            flags.append("--\(flag.name)=\(Self.quoted(invocation[flag]))")
        }
        for flag in [GlobalFlags.insecure, GlobalFlags.skipsVerification] where invocation.isTyped(flag) {
            flags.append("--\(flag.name)=\(invocation[flag])")
        }
        // The command asks for the password.
        if invocation.isTyped(GlobalFlags.user), let user = connection.configuration.credentials?.user {
            flags.append("--user=\(Self.quoted(user))")
        }
        if invocation.isTyped(GlobalFlags.token) { flags.append("--\(GlobalFlags.token.name)=\"$TOKEN\"") }
        func isVariable<Value>(_ flag: Flag<Value>) -> Bool { invocation.has(flag) && !invocation.isTyped(flag) }
        hasEndpointsVariable = isVariable(GlobalFlags.endpoints)
        hasDiscoveryVariable = isVariable(GlobalFlags.domain)
        hasTimeoutVariable = isVariable(GlobalFlags.commandTimeout)
    }
}

extension TerminalText {
    /// Text that members have a say in, kept from beginning a line of its own.
    static func oneLine(_ text: String) -> String {
        let flat = RawText.bytes(text).map { [0x09, 0x0A, 0x0D].contains($0) ? 0x20 : $0 }
        return String(decoding: escaped(flat), as: UTF8.self)
    }
}
