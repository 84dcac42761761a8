/// Reads the variables named `ETCD_…`, each of which sets a flag.
package enum EnvironmentReading {
    /// A variable with the prefix.
    package enum Variable {
        /// It set a flag.
        case used(String)
        /// It belongs to no flag.
        case unknown(String)
    }

    /// Reads the variables into `settings`; as in etcd, a flag may be set in only one place.
    package static func read(_ environment: [String: String], into settings: Settings) -> [Variable] {
        var found: [Variable] = []
        var variables = environment.filter { $0.key.hasPrefix("ETCD_") }
        if variables.isEmpty { return [] }
        for name in settings.definitions.keys.sorted() where settings.definitions[name]?.isFileOnly == false {
            let key = FlagDefinition.environmentName(name)
            guard let text = variables.removeValue(forKey: key) else { continue }
            if let given = settings.given[name], given.source == .argument {
                settings.note(
                    "conflicting environment variable \"\(key)\" is shadowed by corresponding "
                        + "command-line flag (either unset environment variable or disable flag)")
                continue
            }
            guard !text.isEmpty, !isSpecial(name) else {
                found.append(.unknown(key))
                continue
            }
            found.append(.used(key))
            settings.set(name, .init(name: name, text: text, source: .environment))
        }
        return found + variables.keys.sorted().map { .unknown($0) }
    }

    /// Whether a flag is not a setting of a member, so that no variable sets it here.
    private static func isSpecial(_ name: String) -> Bool { name == "version" || name == "config-file" }
}
