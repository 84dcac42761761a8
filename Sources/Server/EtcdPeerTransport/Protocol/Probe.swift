import EtcdGoText

/// The response to a probe (`/raft/probing`): whether the member is healthy, and the time on its clock.
package struct ProbeAnswer: Equatable, Sendable {
    package var isHealthy: Bool
    /// The member's clock in nanoseconds since 1970.
    package var unixNanoseconds: Int64

    /// A response sent at `unixNanoseconds`.
    package init(isHealthy: Bool, unixNanoseconds: Int64) {
        self.isHealthy = isHealthy
        self.unixNanoseconds = unixNanoseconds
    }

    /// The JSON object that etcd's members send, with the newline that ends it.
    package var json: String { "{\"OK\":\(isHealthy),\"Now\":\"\(GoTime.text(unixNanoseconds))\"}\n" }

    /// Reads the JSON object; nil if `text` does not have this form.
    package init?(json text: String) {
        var tokens = JSONTokens(Array(text.utf8))
        var isHealthy: Bool?
        var time: Int64?
        do {
            try tokens.expect("{")
            var isFirst = true
            while let name = try tokens.nextName(isFirst: isFirst) {
                isFirst = false
                switch String(decoding: name, as: UTF8.self) {
                case "OK": isHealthy = try tokens.boolean()
                case "Now": time = GoTime.nanoseconds(try tokens.string())
                default: try tokens.skip()
                }
            }
        } catch {
            return nil
        }
        guard let isHealthy, let time, Self.plausibleTimes.contains(time) else { return nil }
        self.init(isHealthy: isHealthy, unixNanoseconds: time)
    }

    /// The years 1970 to 2200, so that the difference from the local clock cannot overflow.
    private static let plausibleTimes: Range<Int64> = 0..<7_289_654_400_000_000_000
}
