import Testing

@testable import EtcdMemberCore

/// What the loop has the backend's thread do, and when. ``LoopTranscript`` explains the scripts.
@Suite struct MemberLoopBackendTests {
    /// One commit is under way at a time, and nothing waits for more than 100 ms after the last one began.
    @Test func aCommitBeginsWhenItIsDue() throws {
        try LoopTranscript(members: 1).check(
            """
            put a 1
            ----
            advance: put to the log

            log
            ----
            advance: state to the log
            settle: answer put a 1
            nextCommit: commit

            put b 1
            ----
            advance: put to the log

            log
            ----
            advance: state to the log
            settle: answer put b 1

            backend
            ----

            wait 99
            ----

            wait 1
            ----
            nextCommit: commit
            """)
    }

    /// Otherwise a slow disk could fill the memory with what it has yet to commit. The clients hear in time that it takes too long.
    @Test func requestsWaitWhileTheBackendHasTooMuchToCommit() throws {
        let transcript = try LoopTranscript(members: 1)
        transcript.loop.pace.uncommittedBytes = 1
        try transcript.check(
            """
            put a 1
            ----
            advance: put to the log

            log
            ----
            advance: state to the log
            settle: answer put a 1
            nextCommit: commit

            put b 1
            ----
            advance: put to the log

            log
            ----
            advance: state to the log
            settle: answer put b 1

            put c 1
            ----

            wait 7000
            ----
            settle: answer put c 1 (etcdserver: request timed out)

            put d 1
            ----

            backend
            ----
            nextCommit: commit
            advance: put to the log
            """)
    }

    /// A burst of five times the limit, which at a quarter of the limit for each sync would take 14 s.
    @Test(arguments: [["wait 700", "log", "backend"], ["wait 700", "log"]])
    func theLimitsCauseNoTimeoutsOnASlowDisk(round: [String]) throws {
        let transcript = try LoopTranscript(members: 1)
        transcript.loop.pace.uncommittedBytes = 20_000
        let value = String(repeating: "v", count: 1_000)
        let puts = (0..<100).map { "put k\($0) \(value)" }
        var answers = try transcript.play(puts)
        for _ in 0..<6 { for step in round { answers += try transcript.play([step]) } }
        // By now the limit is exceeded if the backend is stalled.
        answers += try transcript.play(["put late 1"])
        for _ in 0..<3 { for step in round { answers += try transcript.play([step]) } }
        #expect(answers == (puts + ["put late 1"]).map { "answer \($0)" })
    }

    /// The commit that completes a snapshot's data goes with it. The log gets its record when the file is on disk.
    @Test func aSnapshotWaitsForTheRunningCommit() throws {
        try LoopTranscript(members: 1, arguments: ["--snapshot-count", "2"]).check(
            """
            put a 1
            ----
            advance: put to the log

            log
            ----
            advance: state to the log
            settle: answer put a 1
            nextCommit: commit

            put b 1
            put c 1
            put d 1
            ----
            advance: put and put and put to the log

            log
            ----
            advance: state to the log
            settle: answer put b 1, answer put c 1, answer put d 1

            backend
            ----
            nextCommit: commit and snapshot

            backend
            ----
            advance: record of a snapshot to the log
            """)
    }

    /// The database that it brings takes the place of the one that is being written. The leader hears of it before that.
    @Test func aLeadersSnapshotWaitsForTheRunningCommitAndItsSnapshot() throws {
        try LoopTranscript(
            leader: "b", arguments: ["--snapshot-catchup-entries", "0", "--snapshot-count", "2"]
        ).check(
            """
            put a 1
            put b 1
            put c 1
            ----
            advance: propose to b

            b
            ----
            advance: put and put and put to the log

            log
            ----
            advance: appendResponse to b

            b
            ----
            advance: state to the log
            settle: answer put a 1, answer put b 1, answer put c 1
            nextCommit: commit and snapshot

            log
            ----

            behind
            ----
            advance: snapshot to the log

            log
            ----
            advance: appendResponse to b, appendResponse to b

            backend
            ----
            advance: record of a snapshot to the log
            settle: open the leader's snapshot

            backend
            ----
            """)
    }

    /// What is to be gone from the file is committed first. The running defragmentation may have passed by what those want to be
    /// rid of who come later, so they share the next one.
    @Test func aDefragmentationBeginsAfterACommit() throws {
        try LoopTranscript(members: 1).check(
            """
            put a 1
            ----
            advance: put to the log

            log
            defragment x
            ----
            advance: state to the log
            settle: answer put a 1
            nextCommit: commit

            backend
            ----
            settle: defragment

            defragment y
            defragment z
            ----

            backend
            ----
            settle: answer defragment x
            settle: defragment

            backend
            ----
            settle: answer defragment y, answer defragment z
            """)
    }

    /// Both become due when the running commit ends. The defragmentation is of the file that the snapshot replaces, so it must
    /// come first and be given up: later, it would bring the old file back.
    @Test func aLeadersSnapshotOvertakesADefragmentation() throws {
        try LoopTranscript(
            leader: "b", arguments: ["--snapshot-catchup-entries", "0", "--snapshot-count", "2"]
        ).check(
            """
            put a 1
            put b 1
            put c 1
            ----
            advance: propose to b

            b
            ----
            advance: put and put and put to the log

            log
            ----
            advance: appendResponse to b

            defragment x
            b
            ----
            advance: state to the log
            settle: answer put a 1, answer put b 1, answer put c 1
            nextCommit: commit and snapshot

            log
            ----

            behind
            ----
            advance: snapshot to the log

            log
            ----
            advance: appendResponse to b, appendResponse to b

            backend
            ----
            advance: record of a snapshot to the log
            settle: defragment, open the leader's snapshot

            backend
            ----
            settle: answer defragment x (etcdserver: the database was replaced by the leader's snapshot; defragment again)
            """)
    }

    /// Its client wants the old revisions to be gone from the file.
    @Test func aPhysicalCompactionIsAnsweredWhenItIsCommitted() throws {
        try LoopTranscript(members: 1).check(
            """
            put a 1
            put a 2
            compact 3
            ----
            advance: put and put and compaction to the log

            log
            ----
            advance: state to the log
            settle: answer put a 1, answer put a 2
            nextCommit: commit

            backend
            ----
            nextCommit: commit

            backend
            wait 1
            ----
            settle: answer compact 3
            nextCommit: commit
            """)
    }
}
