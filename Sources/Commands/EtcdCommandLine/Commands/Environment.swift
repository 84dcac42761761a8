#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// The variables that this process was given.
package enum ProcessEnvironment {
    /// The value of a variable; nil if it is not set or empty.
    package static func value(_ name: String) -> String? {
        guard let text = getenv(name), text.pointee != 0 else { return nil }
        return RawText.decode(cString: text)
    }

    /// The directory that this program was started from, if the system tells it.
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
    /// The invocation, with the values of variables for flags that were not typed. `variable` says which one sets a flag.
    /// - Throws: if a variable and the command line both set a flag: one of them would silently lose. With
    ///   `prefersTyped`, the variable does.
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
