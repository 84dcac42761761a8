import NIOHTTP1

/// Whether a request offers to upgrade to another protocol.
///
/// NIO's decoder stops after a request that it takes for such an offer. Code that replaces the decoder must know
/// whether it has stopped: one that goes on passes requests to handlers that expect bytes, which ends the process. The
/// decoder does not say, so its rules are repeated here, with a margin.
enum UpgradeOffer {
    /// There is no offer; the decoder goes on.
    case none
    /// There is an offer; the decoder stops after the request.
    case made
    /// It depends on the decoder. The connection ends with the response, and is never upgraded.
    case unclear

    init(_ head: HTTPRequestHead) {
        let protocols = head.headers["upgrade"]
        if head.method == .CONNECT { self = .unclear } else { self = .none }
        guard self == .none, !protocols.isEmpty else { return }
        let connection = head.headers["connection"]
        if connection.contains(where: Self.names), protocols.contains(where: { !$0.isEmpty }) {
            self = .made
        } else if (connection + head.headers["proxy-connection"]).contains(where: {
            $0.lowercased().contains("upgrade")
        }) {
            self = .unclear
        }
    }

    /// Whether a list of connection options has `upgrade`, with nothing but spaces around it.
    private static func names(_ options: String) -> Bool {
        options.split(separator: ",").contains { option in
            let start = option.drop { $0 == " " }
            return start.lowercased().hasPrefix("upgrade") && start.dropFirst("upgrade".count).allSatisfy { $0 == " " }
        }
    }
}
