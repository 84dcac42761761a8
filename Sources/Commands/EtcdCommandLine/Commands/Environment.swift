#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// The environment of this process.
package enum ProcessEnvironment {
    /// The value of a variable; nil if it is not set or empty.
    package static func value(_ name: String) -> String? {
        guard let text = getenv(name), text.pointee != 0 else { return nil }
        return RawText.decode(cString: text)
    }

    /// The directory of this executable, if the system reports it.
    package static var directoryOfProgram: String? {
        var path = [CChar](repeating: 0, count: Int(PATH_MAX))
        let length = readlink("/proc/self/exe", &path, path.count)
        guard length > 0 else { return nil }
        let text = RawText.decode(path[..<length].map { UInt8(bitPattern: $0) })
        return text.lastIndex(of: "/").map { String(text[..<$0]) }
    }

    /// The names of all variables that begin with `prefix`.
    package static func names(beginning prefix: String) -> [String] {
        var names: [String] = []
        var entry = environ
        while let text = entry.pointee {
            entry += 1
            let name = RawText.decode(cString: text).prefix { $0 != "=" }
            if name.hasPrefix(prefix) { names.append(String(name)) }
        }
        return names
    }
}

extension Invocation {
    /// The invocation with unset flags filled in from the environment. `variable` maps a flag's name to its variable.
    /// - Throws: if both a variable and the command line set a flag, since one would be silently ignored. With
    ///   `prefersTyped`, the command line wins instead.
    package func reading(
        _ flags: [AnyFlag], prefersTyped: Bool = false, from variable: (String) -> String
    ) throws(CommandFailure) -> Invocation {
        var copy = self
        for flag in flags {
            let name = variable(flag.name)
            guard let value = ProcessEnvironment.value(name) else { continue }
            guard !typed.contains(flag.name) else {
                if prefersTyped { continue }
                throw CommandFailure(
                    .error,
                    "conflicting environment variable \"\(name)\" is shadowed by corresponding command-line flag "
                        + "(either unset environment variable or disable flag)")
            }
            if let reason = flag.refusal(value) {
                complain("ignoring \(name): invalid value \"\(value)\": \(reason)")
            } else {
                copy.given[flag.name] = [value]
            }
        }
        return copy
    }
}
