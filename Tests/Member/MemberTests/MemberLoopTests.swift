import Testing

@testable import EtcdConsensus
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
            send: put to b, put to c, put to the log

            log
            ----

            b
            ----
            send: commit index to b, commit index to c, state to the log
            then: answer put a 1
            store: commit
            """)
    }

    /// Puts that come while the log is written go together, and their commit index is stored when no more follow.
    @Test func putsGatherWhileTheLogIsBusy() throws {
        try LoopTranscript().check(
            """
            put a 1
            ----
            send: put to b, put to c, put to the log

            put b 1
            ----

            put c 1
            ----

            log
            ----
            send: put and put to b, put and put to c, put and put to the log

            log
            b
            ----
            send: commit index to b, commit index to c, commit index to b, commit index to c
            then: answer put a 1, answer put b 1, answer put c 1
            store: commit

            wait 5
            ----
            send: state to the log
            """)
    }

    /// The others are a quorum without it.
    @Test func aMemberAppliesOnlyWhatIsOnItsOwnDisk() throws {
        try LoopTranscript().check(
            """
            put a 1
            ----
            send: put to b, put to c, put to the log

            b
            c
            ----
            send: commit index to b, commit index to c, state to the log

            log
            ----
            then: answer put a 1
            store: commit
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
            send: propose to b, readIndex to b
            then: ask about leases 7

            b
            ----
            send: put to the log
            then: answer read x

            c
            b
            ----
            send: state to the log

            log
            ----
            send: appendResponse to b
            then: answer put a 1
            store: commit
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
            send: alarm to b, alarm to c, alarm to the log

            log
            ----

            b
            ----
            send: commit index to b, commit index to c, state to the log
            then: answer put a 1 (etcdserver: mvcc: database space exceeded)
            store: commit

            put b 1
            ----
            then: answer put b 1 (etcdserver: mvcc: database space exceeded)
            """)
    }

    @Test func requestsAreRefusedWhenTooManyWait() throws {
        try LoopTranscript().check(
            """
            limit 1
            put a 1
            put b 1
            ----
            send: put to b, put to c, put to the log
            then: answer put b 1 (etcdserver: too many requests)

            log
            b
            ----
            send: commit index to b, commit index to c, state to the log
            then: answer put a 1
            store: commit

            put c 1
            ----
            send: put to b, put to c, put to the log
            """)
    }

    /// It may still be committed later.
    @Test func aRequestIsGivenUpWhenItsTimeIsUp() throws {
        try LoopTranscript().check(
            """
            put a 1
            ----
            send: put to b, put to c, put to the log

            wait 6900
            ----

            wait 200
            ----
            then: answer put a 1 (etcdserver: request timed out)
            """)
    }

    /// The heartbeats ask the others whether this member still leads, once for all reads of a turn.
    @Test func readsWaitForAQuorum() throws {
        try LoopTranscript().check(
            """
            read x
            read y
            ----
            send: heartbeat to b, heartbeat to c

            b
            ----
            then: answer read x, answer read y
            """)
    }

    /// A leader that hears no quorum for an election timeout steps down. Its successor may know the lease.
    @Test func readsAndRenewalsWaitForTheNextLeader() throws {
        try LoopTranscript().check(
            """
            read x
            renew 7
            ----
            send: heartbeat to b, heartbeat to c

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
            send: leaseGrant to b, leaseGrant to c, leaseGrant to the log

            log
            b
            ----
            send: commit index to b, commit index to c, state to the log
            then: answer grant 7 300
            store: commit

            renew 7
            renew 8
            ----
            send: heartbeat to b, heartbeat to c
            then: answer renew 7 (renewed(ttl: 300))

            b
            ----
            then: answer renew 8 (gone)

            pass 70000
            renew 7
            ----
            send: leaseCheckpoint to b, leaseCheckpoint to c, leaseCheckpoint to the log

            log
            ----

            b
            ----
            send: commit index to b, commit index to c, state to the log
            then: answer renew 7 (renewed(ttl: 300))
            store: commit
            """)
    }
}
