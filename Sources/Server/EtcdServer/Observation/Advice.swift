/// What an operator can do, for the `advice` field of log lines.
enum Advice {
    static let noSpace =
        "writes are refused: compact and defragment, or raise --quota-backend-bytes; then run `etcdctl alarm disarm`"
    static let corrupt =
        "writes are refused: run `etcdctl doctor`, which compares the members and says when to disarm"
    static let removed =
        "this data directory has the removed id, and while it is there the --initial-cluster flags have no effect: move it "
        + "aside, and start with the settings that `etcdctl member replace` or `member add` prints. Keep it if another "
        + "member was started with --force-new-cluster, since it may have writes that that one lacks"
    static let noLeader =
        "a leader needs a quorum: start the missing members, and check the network and certificates between members"
    static let readFails = "check that the member reaches a leader, and that its disk and processor keep up"
    static let catchingUp = "the member may still be catching up; if this persists, check its disk and the leader's log"
    static let learner = "run `etcdctl member promote` once the learner has caught up"
}
