/// Help pages, in the format of Go's tools.
package enum HelpText {
    /// A command's full help: description and usage.
    static func of(_ path: [Command]) -> String {
        let command = path[path.count - 1]
        let text = command.details.isEmpty ? command.summary : command.details
        return "\(text)\n\n\(usage(path))"
    }

    /// A command's usage.
    static func usage(_ path: [Command]) -> String {
        let command = path[path.count - 1]
        let name = path.map(\.name).joined(separator: " ")
        let visible = command.commands
        var lines = ["Usage:"]
        if command.action != nil {
            lines.append("  " + [name, command.parameters, "[flags]"].filter { !$0.isEmpty }.joined(separator: " "))
        }
        if !visible.isEmpty { lines.append("  \(name) [command]") }
        if !command.examples.isEmpty { lines += ["", "Examples:", command.examples] }
        lines += list(visible)
        let own = command.flags + (command.listsSharedFlags ? command.sharedFlags : [])
        if path.count > 1 || !own.isEmpty { lines += ["", "Flags:", list(own + [help(command)])] }
        let shared = path.dropLast().flatMap { $0.listsSharedFlags ? $0.sharedFlags : [] }
        if !shared.isEmpty { lines += ["", "Global Flags:", list(shared)] }
        if !visible.isEmpty {
            lines += ["", "Use \"\(name) [command] --help\" for more information about a command."]
        }
        return lines.joined(separator: "\n") + "\n"
    }

    private static func help(_ command: Command) -> AnyFlag {
        Flag("help", "h", false, "help for \(command.name)").definition
    }

    private static func list(_ commands: [Command]) -> [String] {
        guard !commands.isEmpty else { return [] }
        let width = max(11, commands.map(\.name.count).max() ?? 0)
        var groups: [String] = []
        for command in commands where !groups.contains(command.group) { groups.append(command.group) }
        return groups.flatMap { group in
            ["", group.isEmpty ? "Available Commands:" : group]
                + commands.filter { $0.group == group }.sorted { $0.name < $1.name }.map {
                    "  \($0.name)\(String(repeating: " ", count: width - $0.name.count)) \($0.summary)"
                }
        }
    }

    /// Flags with their defaults, one per line.
    package static func list(_ flags: [AnyFlag]) -> String {
        let flags = flags.sorted { $0.name < $1.name }
        let names = flags.map { flag in
            let letter = flag.letter.map { "-\($0), " } ?? "    "
            return "  \(letter)--\(flag.name)" + (flag.typeName.isEmpty ? "" : " \(flag.typeName)")
        }
        let width = names.map(\.count).max() ?? 0
        return zip(flags, names).map { flag, name in
            let fallback = flag.fallback.map { " (default \($0))" } ?? ""
            return "\(name)\(String(repeating: " ", count: width - name.count))   \(flag.help)\(fallback)"
        }.joined(separator: "\n")
    }
}
