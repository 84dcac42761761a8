import EtcdAPI

/// After which failures a call makes its linearizable read again, for as long as its caller waits.
///
/// The member gives up every read in time, so that those of departed callers do not gather. Each call then waits as long as it
/// would in etcd: one that ends sooner fails where etcd serves, and one that ends later keeps its client from trying another member.
package enum ReadRetry: CaseIterable, Sendable {
    /// A member that is behind, as during a leader's snapshot.
    case catchUp
    /// Also a member that is cut off, or whose log hangs.
    case outages

    package func covers(_ error: EtcdError) -> Bool {
        switch error {
        case .timeoutWaitAppliedIndex: true
        case .timeout: self == .outages
        default: false
        }
    }
}
