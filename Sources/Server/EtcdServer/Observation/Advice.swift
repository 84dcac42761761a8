/// What an operator can do, for the `advice` field of log lines.
enum Advice {
    static let noSpace =
        "writes are refused: compact and defragment, or raise --quota-backend-bytes; then run `etcdctl alarm disarm`"
    static let corrupt =
        "writes are refused: replace the member whose data differs from the others'; then run `etcdctl alarm disarm`"
    static let noLeader =
        "a leader needs a quorum: start the missing members, and check the network and certificates between members"
    static let readFails = "check that the member reaches a leader, and that its disk and processor keep up"
    static let catchingUp = "the member may still be catching up; if this persists, check its disk and the leader's log"
    static let learner = "run `etcdctl member promote` once the learner has caught up"
}
