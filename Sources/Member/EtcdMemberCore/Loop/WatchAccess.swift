import EtcdAPI
import EtcdAuth
import EtcdWatch

/// Who has a stream of watches, by a credential that may cease to count.
package protocol WatchHolder: Sendable {
    var user: String { get }

    /// As whom the holder counts in `state`; throws when the credential counts no more.
    func caller(in state: AuthState) throws(EtcdError) -> Caller
}

/// Who may go on watching what.
///
/// etcd checks a watch when it begins, and lets it go on whatever happens then. Here a watch ends with what it rests on: a
/// permission, a password, a user, or that permissions were not checked.
package struct WatchAccess {
    /// By what a stream has its watches.
    package struct Claim: Sendable {
        /// Who has it; nil for one who has not logged in.
        package var holder: (any WatchHolder)?
        /// The state that allows them.
        package var state: AuthState

        package init(holder: (any WatchHolder)?, state: AuthState) {
            self.holder = holder
            self.state = state
        }
    }

    private var state = AuthState.empty
    private var claims: [WatchStreamID: Claim] = [:]
    private var isChanged = false

    /// From here on `new` says what users may do.
    mutating func change(to new: AuthState) {
        state = new
        isChanged = true
    }

    /// A watch began by `claim`.
    mutating func note(_ claim: Claim, of stream: WatchStreamID) {
        // The older one stays: there may be watches that nothing newer has allowed.
        if claims[stream] == nil { claims[stream] = claim }
        // It was allowed by what counts no more.
        if state.isNewer(than: claim.state) { isChanged = true }
    }

    mutating func forget(_ stream: WatchStreamID) { claims[stream] = nil }

    /// Ends the watches that are not allowed any more. To be called before anything new is told to them.
    ///
    /// A stream of which nothing is left ends as a whole: etcd's own client tells the reason to its user then, and keeps
    /// that of a single watch to itself. Returns the streams to end, with the reasons.
    mutating func review(
        _ hub: WatchHub, identify: (WatchStreamID) throws(EtcdError) -> (any WatchHolder)?
    ) -> [(stream: WatchStreamID, reason: EtcdError)] {
        guard isChanged else { return [] }
        isChanged = false
        guard state.isEnabled else { return [] }
        var ended: [(WatchStreamID, EtcdError)] = []
        // Many streams may be of one user, and a user may have many permissions.
        var known: [Comparison: Bool] = [:]
        let outdated = claims.filter { state.isNewer(than: $0.value.state) }
        for (stream, claim) in outdated.sorted(by: { WatchLoop.isBefore($0.key, $1.key) }) {
            var holder = claim.holder
            var isAlike = false
            if let user = holder?.user {
                let comparison = Comparison(user: user, earlier: ObjectIdentifier(claim.state))
                isAlike = known[comparison] ?? state.treatsAlike(user, as: claim.state)
                known[comparison] = isAlike
            }
            if !isAlike {
                let watches = hub.watches(of: stream)
                var refused: [(watchID: Int64, reason: EtcdError)] = []
                do throws(EtcdError) {
                    // Nobody was asked for a name before.
                    if !claim.state.isEnabled { holder = try identify(stream) }
                    let caller = try holder?.caller(in: state) ?? .nobody
                    refused = watches.compactMap { watch in
                        refusal(of: caller, watch.key, watch.rangeEnd).map { (watch.watchID, $0) }
                    }
                } catch {
                    refused = watches.map { ($0.watchID, error) }
                }
                if let first = refused.first, refused.count == watches.count {
                    ended.append((stream, first.reason))
                    claims[stream] = nil
                    continue
                }
                for (watchID, reason) in refused { hub.cancel(watchID: watchID, on: stream, reason: Self.text(reason)) }
            }
            claims[stream] = Claim(holder: holder, state: state)
        }
        return ended
    }

    /// What a user may do now, beside an earlier state.
    private struct Comparison: Hashable {
        var user: String
        var earlier: ObjectIdentifier
    }

    private func refusal(of caller: Caller, _ key: [UInt8], _ rangeEnd: [UInt8]) -> EtcdError? {
        do throws(EtcdError) {
            try state.check(caller, .read, key, rangeEnd)
            return nil
        } catch {
            return error
        }
    }

    /// The reason of an error as a watch's response gives it.
    package static func text(_ error: EtcdError) -> String {
        "rpc error: code = \(error.code.goName) desc = \(error.message)"
    }
}
