import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// How the loop of a member comes to its end. ``LoopTranscript`` explains the scripts.
@Suite struct MemberLoopEndTests {
    /// Until then it tells the others what is committed. Behind a change that a follower forwards goes an entry without effect, the
    /// question for alarms, which shows that the leader has not dropped the change.
    @Test func aRemovedMemberStopsASecondLater() throws {
        try LoopTranscript(leader: "b").check(
            """
            remove a
            ----
            send: propose to b

            b
            ----
            send: change of members and alarm to the log

            log
            c
            ----
            send: appendResponse to b

            b
            ----
            send: state to the log
            then: answer remove a
            store: commit

            log
            ----

            wait 999
            ----

            wait 1
            ----
            then: stop
            """)
    }

    /// Nothing is durable here any more, but the others may have it all.
    @Test func aMemberWhoseDiskFailsHandsTheLeadershipOverFirst() throws {
        try LoopTranscript().check(
            """
            fail
            ----
            send: timeoutNow to c

            c
            ----
            send: state to the log
            then: the process may end
            """)
    }

    @Test func aMemberWithoutOthersEndsAtOnceWhenItsDiskFails() throws {
        try LoopTranscript(members: 1).check(
            """
            fail
            ----
            then: the process may end
            """)
    }

    @Test func everythingThatWaitsIsAnsweredAtTheEnd() throws {
        try LoopTranscript().check(
            """
            put a 1
            read x
            renew 7
            defragment y
            ----
            send: put to b, put to c, heartbeat to b, heartbeat to c, put to the log
            then: defragment

            remove c
            ----
            send: change of members to b, change of members to c, change of members to the log

            put b 1
            defragment z
            finish
            ----
            finish: answer defragment y (etcdserver: server stopped)
            finish: answer defragment z (etcdserver: server stopped)
            finish: answer put b 1 (etcdserver: server stopped)
            finish: answer put a 1 (etcdserver: server stopped)
            finish: answer read x (etcdserver: server stopped)
            finish: answer renew 7 (failed(etcdserver: server stopped))
            finish: answer remove c (etcdserver: server stopped)
            """)
    }
}
