/// A reason for which a member delays, refuses or ends work, or gives up leadership.
///
/// The raw value is the rule's name in metrics, in the log and in the manual, whose table of rules is made from ``situation`` and
/// ``consequence``.
package enum LoadRule: String, CaseIterable, Sendable {
    // MARK: Clients

    case requestMemory = "request-memory"
    case requestOverflow = "request-overflow"
    case responseMemory = "response-memory"
    case responseOverflow = "response-overflow"
    case stalledHolder = "stalled-holder"
    case keptView = "kept-view"
    case brokenStreams = "broken-streams"

    // MARK: Watchers

    case laggingWatcher = "lagging-watcher"
    case stalledWatcher = "stalled-watcher"
    case compactedHistory = "compacted-history"

    // MARK: Descriptors, threads and peers

    case fileDescriptors = "file-descriptors"
    case busyThreads = "busy-threads"
    case lastingCalls = "lasting-calls"
    case peerQueue = "peer-queue"

    // MARK: The log and the disks

    case fullLog = "full-log"
    case waitingWrites = "waiting-writes"
    case fullPages = "full-pages"
    case nearQuota = "near-quota"
    case lateCompaction = "late-compaction"
    case longBacklog = "long-backlog"
    case overdueLog = "overdue-log"
    case overdueDatabase = "overdue-db"
    case failedDisk = "failed-disk"
    case lateVote = "late-vote"

    /// When the rule applies, as a sentence.
    package var situation: String { wording.situation }

    /// What the member then does, as a sentence.
    package var consequence: String { wording.consequence }

    private var wording: (situation: String, consequence: String) {
        switch self {
        case .requestMemory:
            (
                "Large requests have taken their share of the memory for requests, or a connection holds as much as is left of that share.",
                "Further requests of more than 8 KiB wait in flow control. Users and connections take turns."
            )
        case .requestOverflow:
            (
                "What clients have sent unasked fills the rest of the memory for requests. With a budget of 256 MiB or more, 5,000 unary gRPC calls fit.",
                "Requests get `too many requests` or status 503, first those of the connections that hold most. Each connection may still hold 16 KiB."
            )
        case .responseMemory:
            (
                "Responses have taken half of their memory, or a connection holds as much as is left of that half.",
                "Responses of more than 8 KiB wait, and so do the writes that would return them. Users and connections take turns."
            )
        case .responseOverflow:
            (
                "Events and other responses that cannot wait have filled all the memory for responses.",
                "The connection with the most unread bytes loses its paused calls, or is closed if it has none."
            )
        case .stalledHolder:
            (
                "A client has not sent or read 1 KiB in 5 s, or an upload is slow for what it holds, and others wait for memory.",
                "The largest such holder loses its memory: its stalled calls end, and its other calls go on."
            )
        case .keptView:
            (
                "A client is slow to read a large response whose revision was compacted, and there is no memory for a copy.",
                "The call fails after 2 min for a chunk or 20 min in all, or when `db` grows within 64 MiB of the quota."
            )
        case .brokenStreams:
            (
                "A client has broken the rules of HTTP/2 on 10,000 streams, and on 1,000 more for each second. A SETTINGS frame counts once for every 500 open streams.",
                "Its connection is closed."
            )

        case .laggingWatcher:
            (
                "A stream has 1 MiB unread, or less in a crowd, and 128 more responses waiting, as in etcd, or the memory for events is used up.",
                "Its watchers keep only their revisions, and catch up from the history."
            )
        case .stalledWatcher:
            (
                "A watcher is about to lose compacted events, since it has paused for 10 s or `db` grows, and the memory for events is used up.",
                "The largest holder that has read nothing for 10 s, and for longer than that watcher, loses its events. "
                    + "Its watchers fall back to their revisions, and are cancelled if those are compacted."
            )
        case .compactedHistory:
            (
                "While watchers read what a compaction removes, `db` has grown by 64 MiB or a quarter of the room under the quota.",
                "They are cancelled as compacted, so that the freed pages can be used again."
            )

        case .fileDescriptors:
            (
                "Clients have all descriptors but 150, 3 for each event loop and those that peers borrow; listeners without gRPC get 16 more. "
                    + "Or the peer port has an eighth of them (at most 16,384, and 48 if clients use the rest), or the requests to one peer half as many. "
                    + "Or 8,192 TLS handshakes wait for their clients.",
                "New clients wait in the system's queue, as in etcd, and requests to a peer wait. "
                    + "The peer port closes idle connections, then refuses new ones. "
                    + "The oldest handshake is closed. "
                    + "A member that could not open a file would stop."
            )
        case .busyThreads:
            (
                "One kind of work has all that it may: "
                    + "256 snapshots to clients (128 on one connection), 8 to members, a password on each core (up to 15 logins a second each), or TLS handshakes on half of a busy event loop.",
                "Further work of that kind waits, so that it delays no other calls or renewals, and snapshots pin no more pages."
            )
        case .lastingCalls:
            (
                "131,072 calls of `Lock`, `Campaign` and `Observe` are open, each with a task and a watch, or 8 of `etcdctl top`, each of which counts every request.",
                "Further ones get `too many requests`."
            )
        case .peerQueue:
            (
                "The messages that wait to be sent to one member take as much as the memory for peers, or those that one of its streams has brought take an eighth of that, at most 64 MiB.",
                "Further messages to it are dropped, counted and logged; Raft repeats all but proposals. Its stream is not read."
            )

        case .fullLog:
            (
                "The entries that wait to be applied have used up their memory.",
                "Writes wait in the order of their arrival, and a follower acknowledges no further entries."
            )
        case .waitingWrites: ("1,000,000 writes wait for the log.", "Further ones get `too many requests`.")
        case .nearQuota:
            (
                "Writes would fill `db` before the [autopilot](../operating/autopilot.md) has made room.",
                "They wait until it has."
            )
        case .fullPages:
            ("The changes that `db` has yet to commit have used up their memory.", "Entries wait to be applied.")
        case .lateCompaction:
            (
                "Entries would grow `db` beyond the quota before a running compaction has freed its pages.",
                "A follower's entries wait for the compaction. Any member's wait up to 2 s for readers of those pages."
            )
        case .longBacklog:
            (
                "A follower lacks more bytes of the log than `db` has, or than would fit under the quota.",
                "It is sent a snapshot, which may cancel watches and loses simple tokens."
            )
        case .overdueLog:
            (
                "A write of the WAL has taken more than a heartbeat interval.",
                "The member falls silent until the write is done, as in etcd. The followers of a silent leader elect another."
            )
        case .overdueDatabase:
            (
                "A leader's `db` has let no committed entry be applied for the request timeout.",
                "It transfers its leadership."
            )
        case .failedDisk:
            ("A leader's disk has failed.", "It transfers its leadership before it stops.")
        case .lateVote:
            (
                "The target of a leadership transfer has not voted within an election timeout.",
                "Unless more writes come, the leader's writes get `raft proposal dropped`, since they would defeat the target."
            )
        }
    }
}
