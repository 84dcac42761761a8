import EtcdMVCC

/// Commits on their way into a ``WatchLoop``. They wait here while the event loops are behind, and then the watchers get them
/// together: a client pays for each response more than for each event.
package struct HeldCommits {
    /// An event loop that visits the watchers takes commits of at most this many bytes: about as long a job as the largest range
    /// that it serves.
    package static let bytesPerVisit = 64 << 10

    /// Whether the last commits concerned few watchers. If not, the next ones are not left for a visitor to match.
    package private(set) var wereBrief = true
    /// The ``bytes(of:)`` those that are held.
    package private(set) var bytes = 0

    private let bytesPerVisit: Int
    private var commits: [Commit] = []
    private var view: StoreView?

    package init(bytesPerVisit: Int = Self.bytesPerVisit) { self.bytesPerVisit = bytesPerVisit }

    /// About the memory that `commits` take.
    package static func bytes(of commits: [Commit]) -> Int { commits.reduce(0) { $0 + 64 + $1.byteCount } }

    package var isEmpty: Bool { view == nil }

    /// Whether a visitor may ``release(to:)`` them. A small deletion can remove large values, which are read for watchers that
    /// want the previous ones.
    package var suitVisitor: Bool {
        bytes == 0
            || wereBrief && bytes <= bytesPerVisit && commits.reduce(0) { $0 + $1.replacedByteCount } <= bytesPerVisit
    }

    /// Holds `event` if it is commits, and hands it to `loop` if not.
    package mutating func pass(_ event: WatchLoop.Event, to loop: WatchLoop) {
        switch event {
        case .commits(let more, let newer):
            bytes += Self.bytes(of: more)
            if commits.isEmpty { commits = more } else { commits += more }
            view = newer
        case .open, .written, .missed, .read: loop.take(event)
        case .close, .create, .refuse, .cancel, .progress, .access, .compacted:
            // What clients are told depends on what was committed before they asked, and a later view may lack previous values.
            release(to: loop)
            loop.take(event)
        }
    }

    package mutating func release(to loop: WatchLoop) {
        guard let view = view.take() else { return }
        loop.take(.commits(commits, view))
        (commits, bytes, wereBrief) = ([], 0, loop.isTurnBrief)
    }
}
