import NIOCore

/// Decides whether a connection to a member goes directly or through the environment's proxy. etcd always takes the proxy, but one
/// that is set for S3 or the web must not come between members that reach each other.
///
/// A way is probed with a request, since firewalls and proxies accept connections, too.
package struct ProxyChoice: Sendable {
    package enum Way: Sendable { case direct, proxy }

    package enum Event: Equatable, Sendable {
        case headStartEnded
        case responded(Way)
        case failed(Way)
    }

    package enum Action: Equatable, Sendable {
        case probe(Way)
        case connect(Way)
    }

    private enum State { case directAlone, both, proxyAlone, directAgain, decided }

    /// How long one way or address has before the next is tried beside it (RFC 8305).
    package static let headStart = TimeAmount.milliseconds(250)

    private var state = State.directAlone

    /// The direct way is being probed, and has its head start.
    package init() {}

    package mutating func take(_ event: Event) -> Action? {
        switch (state, event) {
        case (.decided, _): nil
        // If neither way works, the direct one gives the better error.
        case (_, .responded(.direct)), (_, .failed(.proxy)): enter(.decided, .connect(.direct))
        case (.directAlone, .headStartEnded): enter(.both, .probe(.proxy))
        case (.directAlone, .failed(.direct)): enter(.proxyAlone, .probe(.proxy))
        // The member may have started between the two probes.
        case (.proxyAlone, .responded(.proxy)): enter(.directAgain, .probe(.direct))
        case (.both, .responded(.proxy)), (.directAgain, .failed(.direct)): enter(.decided, .connect(.proxy))
        default: nil
        }
    }

    private mutating func enter(_ next: State, _ action: Action) -> Action {
        state = next
        return action
    }
}
