/// The sender's decisions: in which form a database is sent, from where, and for how long it is tried again.
///
/// The owner asks the receiver what it has of the transfer, and carries out the steps that follow. A transfer that the receiver
/// accepts or refuses is over.
package struct OutgoingTransfer {
    package enum Answer: Equatable, Sendable {
        /// The receiver has this many bytes of the transfer.
        case has(bytes: Int)
        /// It takes only etcd's form.
        case unsupported
        case unanswered
    }

    package enum Step: Equatable, Sendable {
        /// Send the database in etcd's form, once.
        case sendWhole
        case sendChunks(from: Int)
        case ask(after: Int64)
        /// Report the failure. Raft will then ask for a newer snapshot.
        case giveUp
    }

    private let size: Int
    private let limits: TransferLimits
    /// The most that the receiver had, and since when that is known; nil before chunks are sent.
    private var progress: (bytes: Int, at: Int64)?
    private var brokenAt: Int64 = 0
    /// Once this is false, the owner releases it, and is asked to send none of its bytes.
    package private(set) var needsDatabase = true

    package init(size: Int, limits: TransferLimits) {
        self.size = size
        self.limits = limits
    }

    package mutating func take(_ answer: Answer, now: Int64) -> Step {
        guard let progress else {
            // Also without an answer: a proxy between the members may pass nothing but etcd's requests.
            guard case .has = answer else { return .sendWhole }
            progress = (0, now)
            return .sendChunks(from: 0)
        }
        switch answer {
        case .unanswered: return now - brokenAt < limits.holdTimeout ? .ask(after: limits.retryPause) : .giveUp
        case .has(let bytes) where bytes == size || needsDatabase && bytes > 0 && bytes < size:
            if bytes > progress.bytes {
                self.progress = (bytes, now)
            } else if now - progress.at >= limits.resumeTimeout {
                return .giveUp
            }
            return .sendChunks(from: bytes)
        // From the start, a newer snapshot costs no more, and leaves fewer entries to follow.
        case .has, .unsupported: return .giveUp
        }
    }

    /// All is sent, and the connection has carried nothing for so long.
    package mutating func awaitVerdict(quietFor time: Int64) { if time >= limits.holdTimeout { needsDatabase = false } }

    /// The connection has ended without the receiver's verdict.
    package mutating func connectionBroke(now: Int64) -> Step {
        guard progress != nil else { return .giveUp }
        brokenAt = now
        return .ask(after: limits.retryPause)
    }
}
