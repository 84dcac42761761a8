import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// What the loop has the backend's thread do, and when. ``LoopTranscript`` explains the scripts.
@Suite struct MemberLoopBackendTests {
    /// One commit is under way at a time, and nothing waits for more than 100 ms after the last one began.
    @Test func aCommitBeginsWhenItIsDue() throws {
        try LoopTranscript(members: 1).check(
            """
            put a 1
            ----
            send: put to the log

            log
            ----
            send: state to the log
            then: answer put a 1
            store: commit

            put b 1
            ----
            send: put to the log

            log
            ----
            send: state to the log
            then: answer put b 1

            backend
            ----

            wait 99
            ----

            wait 1
            ----
            store: commit
            """)
    }

    /// Otherwise a slow disk could fill the memory with what it has yet to commit. The clients hear in time that it takes too long.
    @Test func requestsWaitWhileTheBackendHasTooMuchToCommit() throws {
        let transcript = try LoopTranscript(members: 1, unapplied: 2_000, uncommitted: 2_000)
        func play(_ step: String) throws -> [String] {
            let value = String(repeating: "v", count: 2_000)
            return try transcript.play([step.replacing(" 1", with: " " + value)]).map { $0.replacing(value, with: "1") }
        }
        // The first is being committed, the second waits for the next commit, the third is in the log, and the last waits for that.
        var answers: [String] = []
        for key in ["a", "b", "c", "d"] { for step in ["put \(key) 1", "log"] { answers += try play(step) } }
        #expect(answers == ["answer put a 1", "answer put b 1"])
        #expect(
            try play("wait 7100") == ["c", "d"].map { "answer put \($0) 1 (etcdserver: request timed out)" })
        for step in ["put e 1", "backend", "log", "backend"] { answers += try play(step) }
        #expect(answers.last == "answer put e 1")
        #expect(try transcript.own.contents().keys.sorted() == ["a", "b", "c", "e"])
    }

    /// The commit that completes a snapshot's data goes with it. The log gets its record when the file is on disk.
    @Test func aSnapshotWaitsForTheRunningCommit() throws {
        try LoopTranscript(members: 1, arguments: ["--snapshot-count", "2"]).check(
            """
            put a 1
            ----
            send: put to the log

            log
            ----
            send: state to the log
            then: answer put a 1
            store: commit

            put b 1
            put c 1
            put d 1
            ----
            send: put and put and put to the log

            log
            ----
            send: state to the log
            then: answer put b 1, answer put c 1, answer put d 1

            backend
            ----
            store: commit and snapshot

            backend
            ----
            send: record of a snapshot to the log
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
            send: propose to b

            b
            ----
            send: put and put and put to the log

            log
            ----
            send: appendResponse to b

            b
            ----
            send: state to the log
            then: answer put a 1, answer put b 1, answer put c 1
            store: commit and snapshot

            log
            ----

            behind
            ----
            send: snapshot to the log

            log
            ----
            send: appendResponse to b, appendResponse to b

            backend
            ----
            send: record of a snapshot to the log
            then: open the leader's snapshot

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
            send: put to the log

            log
            defragment x
            ----
            send: state to the log
            then: answer put a 1
            store: commit

            backend
            ----
            then: defragment

            defragment y
            defragment z
            ----

            backend
            ----
            then: answer defragment x
            then: defragment

            backend
            ----
            then: answer defragment y, answer defragment z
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
            send: propose to b

            b
            ----
            send: put and put and put to the log

            log
            ----
            send: appendResponse to b

            defragment x
            b
            ----
            send: state to the log
            then: answer put a 1, answer put b 1, answer put c 1
            store: commit and snapshot

            log
            ----

            behind
            ----
            send: snapshot to the log

            log
            ----
            send: appendResponse to b, appendResponse to b

            backend
            ----
            send: record of a snapshot to the log
            then: defragment, open the leader's snapshot

            backend
            ----
            then: answer defragment x (etcdserver: the database was replaced by the leader's snapshot; defragment again)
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
            send: put and put and compaction to the log

            log
            ----
            send: state to the log
            then: answer put a 1, answer put a 2
            store: commit

            backend
            ----
            store: commit

            backend
            wait 1
            ----
            then: answer compact 3
            store: commit
            """)
    }
}
