import EtcdAPI
import EtcdAuth
import EtcdWatch

/// The owner of a watch stream, identified by a credential that may become invalid.
package protocol WatchHolder: Sendable {
    var user: String { get }

    /// The holder's identity in `state`; throws if the credential is no longer valid.
    func caller(in state: AuthState) throws(EtcdError) -> Caller
}

/// Decides which watches stay authorized.
///
/// etcd checks a watch only when it begins. Here a watch ends when what authorized it ends: a permission, a password, a
/// user, or auth being disabled.
package struct WatchAccess {
    /// What authorizes a stream's watches.
    package struct Claim: Sendable {
        /// The stream's owner; nil if it has not logged in.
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

    /// From now on, permissions come from `new`.
    mutating func change(to new: AuthState) {
        state = new
        isChanged = true
    }

    /// Records a watch that `claim` authorized.
    mutating func note(_ claim: Claim, of stream: WatchStreamID) {
        // The older claim stays: there may be watches that no newer one has authorized.
        if claims[stream] == nil { claims[stream] = claim }
        // It was authorized by a state that is no longer current.
        if state.isNewer(than: claim.state) { isChanged = true }
    }

    mutating func forget(_ stream: WatchStreamID) { claims[stream] = nil }

    /// Ends the watches that are no longer authorized. Call it before sending them anything new.
    ///
    /// A stream with no watch left is ended as a whole: etcd's client reports that reason to its user, but hides the
    /// reason for a single watch. Returns the streams to end, with the reasons.
    mutating func review(
        _ hub: WatchHub, identify: (WatchStreamID) throws(EtcdError) -> (any WatchHolder)?
    ) -> [(stream: WatchStreamID, reason: EtcdError)] {
        guard isChanged else { return [] }
        isChanged = false
        guard state.isEnabled else { return [] }
        var ended: [(WatchStreamID, EtcdError)] = []
        // Many streams may belong to one user, and a user may have many permissions.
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
                    // Auth was disabled before.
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

    /// A user's current permissions, compared with an earlier state.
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

    /// An error's text as the `cancel_reason` of a watch response.
    package static func text(_ error: EtcdError) -> String {
        "rpc error: code = \(error.code.goName) desc = \(error.message)"
    }
}
