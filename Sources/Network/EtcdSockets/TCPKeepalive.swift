import Glibc

/// TCP keepalive as etcd's connections have it, by which a host that has vanished is noticed within three minutes. The system would
/// wait two hours.
package enum TCPKeepalive {
    /// The TCP options: the idle seconds before the first probe, the seconds between probes, and how many may stay unanswered.
    /// The default is Go's, and a member's listeners begin later.
    package static func options(idleSeconds: Int32 = 15) -> [(option: Int32, value: Int32)] {
        [(TCP_KEEPIDLE, idleSeconds), (TCP_KEEPINTVL, 15), (TCP_KEEPCNT, 9)]
    }
}
