import EtcdBudget
import EtcdFlags

extension MemoryBudget {
    /// The budget that `--memory-budget-bytes` asks for.
    ///
    /// Only a budget that was given is held against `maxRequestBytes`. People set that to the highest number for "no limit", and
    /// etcd starts with it.
    init(_ settings: Settings, processMemory: Int, maxRequestBytes: Int) {
        let bytes: Int = settings.number("memory-budget-bytes")
        guard bytes != 0 else {
            self.init(forProcessMemory: processMemory)
            return
        }
        // The smallest part is a sixteenth, and each must hold one request.
        let needed = 16 * maxRequestBytes
        if needed > Self.smallest, bytes < needed {
            settings.note(
                "--memory-budget-bytes=\(bytes) is too small for --max-request-bytes=\(maxRequestBytes): "
                    + "raise it to \(needed) or more, or lower --max-request-bytes")
        } else if bytes < Self.smallest {
            settings.note(
                "--memory-budget-bytes=\(bytes) is too small: raise it to \(Self.smallest) (\(Self.smallest >> 20) MiB) "
                    + "or more, or leave it out to use half of the memory")
        }
        self.init(bytes: bytes)
    }
}

#if DEBUG
    extension LoadRules {
        /// All rules but those that a test names in `SWIFT_ETCD_WITHOUT_RULES`.
        init(environment: [String: String], _ settings: Settings) {
            let names = environment["SWIFT_ETCD_WITHOUT_RULES"]?.split(separator: ",").map(String.init) ?? []
            for name in names where LoadRule(rawValue: name) == nil {
                let known = LoadRule.allCases.map(\.rawValue).joined(separator: ", ")
                settings.note("SWIFT_ETCD_WITHOUT_RULES names no rule with \"\(name)\": use any of \(known)")
            }
            self.init(without: Set(names.compactMap(LoadRule.init)))
        }
    }
#endif
