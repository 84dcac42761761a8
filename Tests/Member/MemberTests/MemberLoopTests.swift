import Testing

@testable import EtcdMemberCore

/// What becomes of requests, reads and renewals, turn by turn. ``LoopTranscript`` explains the scripts.
@Suite struct MemberLoopTests {
    /// The others get an entry before it is on this member's disk, so that all disks work at the same time. It is committed
    /// when two of the three have it.
    @Test func aPutIsAnsweredWhenAQuorumHasItOnDisk() throws {
        try LoopTranscript().check(
            """
            put a 1
            ----
            advance: put to b, put to c, put to the log

            log
            ----

            b
            ----
            advance: commit index to b, commit index to c, state to the log
            settle: answer put a 1
            nextCommit: commit
            """)
    }

    /// Puts that come while the log is written go together, and their commit index is stored when no more follow.
    @Test func putsGatherWhileTheLogIsBusy() throws {
        try LoopTranscript().check(
            """
            put a 1
            ----
            advance: put to b, put to c, put to the log

            put b 1
            ----

            put c 1
            ----

            log
            ----
            advance: put and put to b, put and put to c, put and put to the log

            log
            b
            ----
            advance: commit index to b, commit index to c, commit index to b, commit index to c
            settle: answer put a 1, answer put b 1, answer put c 1
            nextCommit: commit

            wait 5
            ----
            advance: state to the log
            """)
    }

    /// The others are a quorum without it.
    @Test func aMemberAppliesOnlyWhatIsOnItsOwnDisk() throws {
        try LoopTranscript().check(
            """
            put a 1
            ----
            advance: put to b, put to c, put to the log

            b
            c
            ----
            advance: commit index to b, commit index to c, state to the log

            log
            ----
            settle: answer put a 1
            nextCommit: commit
            """)
    }

    /// A renewal goes to the leader's peer port: the leader alone counts leases down.
    @Test func aFollowerAsksTheLeader() throws {
        try LoopTranscript(leader: "b").check(
            """
            put a 1
            read x
            renew 7
            ----
            advance: propose to b, readIndex to b
            settle: ask about leases 7

            b
            ----
            advance: put to the log
            settle: answer read x

            c
            b
            ----
            advance: state to the log

            log
            ----
            advance: appendResponse to b
            settle: answer put a 1
            nextCommit: commit
            """)
    }

    /// Nobody will ever answer them.
    @Test func lostProposalsHoldBackNoLaterOnes() throws {
        let transcript = try LoopTranscript(leader: "b")
        let value = String(repeating: "v", count: 1_000_000)
        try transcript.play((0..<4).map { "put lost\($0) \(value)" })
        try transcript.play(["lose", "put late \(value)"])
        var answers = try transcript.play(["wait 100"])
        for _ in 0..<3 { for step in ["b", "c", "log"] { answers += try transcript.play([step]) } }
        #expect(answers.map { $0.prefix(15) } == ["answer put late"])
    }

    /// A client that asks for the alarms after its refusal finds the one that says why.
    @Test func aPutThatFindsNoSpaceIsAnsweredWhenTheAlarmIsRaised() throws {
        try LoopTranscript(arguments: ["--quota-backend-bytes", "1"]).check(
            """
            put a 1
            ----
            advance: alarm to b, alarm to c, alarm to the log

            log
            ----

            b
            ----
            advance: commit index to b, commit index to c, state to the log
            settle: answer put a 1 (etcdserver: mvcc: database space exceeded)
            nextCommit: commit

            put b 1
            ----
            settle: answer put b 1 (etcdserver: mvcc: database space exceeded)
            """)
    }

    @Test func requestsAreRefusedWhenTooManyWait() throws {
        try LoopTranscript().check(
            """
            elsewhere 999999
            put a 1
            put b 1
            ----
            advance: put to b, put to c, put to the log
            settle: answer put b 1 (etcdserver: too many requests)

            log
            b
            ----
            advance: commit index to b, commit index to c, state to the log
            settle: answer put a 1
            nextCommit: commit

            put c 1
            ----
            advance: put to b, put to c, put to the log
            """)
    }

    /// It may still be committed later.
    @Test func aRequestIsGivenUpWhenItsTimeIsUp() throws {
        try LoopTranscript().check(
            """
            put a 1
            ----
            advance: put to b, put to c, put to the log

            wait 6900
            ----

            wait 200
            ----
            settle: answer put a 1 (etcdserver: request timed out)
            """)
    }

    /// The heartbeats ask the others whether this member still leads, once for all reads of a turn.
    @Test func readsWaitForAQuorum() throws {
        try LoopTranscript().check(
            """
            read x
            read y
            ----
            advance: heartbeat to b, heartbeat to c

            b
            ----
            settle: answer read x, answer read y
            """)
    }

    /// A leader that hears no quorum for an election timeout steps down. Its successor may know the lease.
    @Test func readsAndRenewalsWaitForTheNextLeader() throws {
        try LoopTranscript().check(
            """
            read x
            renew 7
            ----
            advance: heartbeat to b, heartbeat to c

            wait 2000
            ----
            """)
    }

    /// A successor gives each lease an election timeout more, so answered heartbeats are good for that long.
    @Test(
        arguments: [
            ([], true), (["put a 1", "b"], true), (["wait 800"], true), (["wait 1000"], false), (["pause 1000"], false),
            (["revoke 7"], false), (["revoke 7", "b", "c"], false), (["revoke 8", "b", "c"], true),
        ] as [([String], Bool)])
    func aRenewalWaitsOnlyIfItsAnswerMayBeWrong(steps: [String], isAnsweredAtOnce: Bool) throws {
        let transcript = try LoopTranscript()
        try transcript.play(["grant 7 300", "grant 8 300", "pass 500"])
        for step in steps { try transcript.play([step]) }
        #expect(try transcript.play(["renew 7"]) == (isAnsweredAtOnce ? ["answer renew 7 (renewed(ttl: 300))"] : []))
    }

    @Test func aLeaseThatWasSeenToEndIsGoneAtOnce() throws {
        let transcript = try LoopTranscript()
        try transcript.play(["grant 7 300", "revoke 7", "pass 500"])
        #expect(try transcript.play(["renew 7", "renew 8"]) == ["answer renew 7 (gone)"])
        try transcript.play(["grant 7 300"])
        #expect(try transcript.play(["renew 7"]).isEmpty)
    }

    /// A leader that was replaced without knowing it would promise time that its successor does not give. The same goes for
    /// a recorded checkpoint, which says that less is left of the lease: it is cleared on a quorum first.
    @Test func aRenewalIsAnsweredWhenNoOtherLeaderWouldEndTheLeaseEarlier() throws {
        try LoopTranscript(arguments: ["--feature-gates=LeaseCheckpoint=true"]).check(
            """
            grant 7 300
            ----
            advance: leaseGrant to b, leaseGrant to c, leaseGrant to the log

            log
            b
            ----
            advance: commit index to b, commit index to c, state to the log
            settle: answer grant 7 300
            nextCommit: commit

            renew 7
            renew 8
            ----
            advance: heartbeat to b, heartbeat to c
            settle: answer renew 7 (renewed(ttl: 300))

            b
            ----
            settle: answer renew 8 (gone)

            pass 70000
            renew 7
            ----
            advance: leaseCheckpoint to b, leaseCheckpoint to c, leaseCheckpoint to the log

            log
            ----

            b
            ----
            advance: commit index to b, commit index to c, state to the log
            settle: answer renew 7 (renewed(ttl: 300))
            nextCommit: commit
            """)
    }
}
