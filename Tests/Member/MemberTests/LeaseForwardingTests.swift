import EtcdAPI
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// How a follower takes questions about leases to its leader. Requests time out after 7 s; a batch is sent again after 2 s.
@Suite struct LeaseForwardingTests {
    private typealias Forwarding = LeaseForwarding<Int64>

    /// Runs lines of the form `TIME command → what follows`, and compares what follows. `renew`, `ttl` and `keys` are clients'
    /// questions; `leader` changes it (0 for none); the other commands end the request with their number.
    private func check(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
        var forwarding = Forwarding(timeout: 7_000, resendInterval: 2_000)
        var leader: Forwarding.Leader? = .init(id: 1, term: 1)
        var sizes: [UInt64: Int] = [:]
        var actual: [String] = []
        for line in script.split(separator: "\n") {
            let words = line.split(separator: " ").prefix { $0 != "→" }
            let now = try #require(Int64(words[0]))
            let numbers = words.dropFirst(2).compactMap { Int64($0) }
            let number = UInt64(numbers.first ?? 0)
            let kinds: [Substring: LeaseQuestion.Kind] = ["renew": .renewal, "ttl": .timeToLive, "keys": .keys]
            let answers: [Substring: LeaseAnswer] = ["answer": .gone, "notPrimary": .notPrimary]
            var replies: [Forwarding.Reply] = []
            if let kind = kinds[words[1]] {
                for lease in numbers {
                    forwarding.add(LeaseQuestion(kind, lease), isKnown: lease != 404, for: lease, now: now)
                }
            } else if let answer = answers[words[1]] {
                replies = forwarding.finish(
                    number, answers: Array(repeating: answer, count: sizes[number] ?? 0), now: now)
            }
            switch words[1] {
            case "fail": replies = forwarding.finish(number, answers: [], now: now)
            case "first": replies = forwarding.finish(number, answers: [.gone, .notPrimary], now: now)
            case "unknown": forwarding.finishUnknown(number)
            case "leader": leader = number == 0 ? nil : .init(id: number, term: number)
            case "due": #expect(forwarding.deadline == now, "\(line)", sourceLocation: sourceLocation)
            default: break
            }
            let (requests, expired) = forwarding.advance(leader: leader, now: now)
            var results: [String] = (replies + expired).map { reply in
                guard case .failure(let error) = reply.result else { return "\(reply.client) answered" }
                return "\(reply.client) \(error == .noLeader ? "no leader" : "timed out")"
            }
            for request in requests {
                sizes[request.number] = request.questions.count
                results.append(
                    "\(request.isBatch ? "batch" : "single") \(request.number) \(request.questions.map(\.lease))")
            }
            actual.append(
                words.joined(separator: " ") + (results.isEmpty ? "" : " → " + results.joined(separator: ", ")))
        }
        #expect(actual.joined(separator: "\n") == script, sourceLocation: sourceLocation)
    }

    @Test func questionsLeaveTogetherWithoutWaitingForEarlierAnswers() throws {
        try check(
            """
            0 renew 11 12 → batch 1 [11, 12]
            800 renew 13 → batch 2 [13]
            810 ttl 14
            820 renew 15
            830 keys 16
            900 due → single 3 [16], batch 4 [15], batch 5 [14]
            950 answer 4 → 15 answered
            960 answer 1 → 11 answered, 12 answered
            """)
    }

    @Test func questionsForALeasesKeysShareARequestThatLeavesAfterThem() throws {
        try check(
            """
            0 keys 11 12 11 → single 1 [11], single 2 [12]
            10 keys 11 12
            20 keys 11
            30 answer 1 → 11 answered, 11 answered, single 3 [11]
            40 answer 3 → 11 answered, 11 answered
            250 due → single 4 [12]
            """)
    }

    @Test func aRenewalThatIsLeftOverOrOfAnUnknownLeaseHoldsUpNoOther() throws {
        try check(
            """
            0 renew 11 12 → batch 1 [11, 12]
            600 first 1 → 11 answered
            650 renew 13 404 → batch 2 [13], batch 3 [404, 12]
            650 ttl 14
            651 renew 404 → batch 4 [404], batch 5 [14]
            """)
    }

    @Test func aLeaderWithoutBatchesGetsEachQuestionAtOnce() throws {
        try check(
            """
            0 renew 11 → batch 1 [11]
            5 renew 12 → batch 2 [12]
            600 unknown 1 → single 3 [11], single 4 [12]
            605 unknown 2
            606 renew 13 14 → single 5 [13], single 6 [14]
            3000 answer 3 → 11 answered
            3001 leader 2 → batch 7 [12, 13, 14]
            """)
    }

    @Test func aLateRefusalOfABatchCountsForTheLeaderThatGaveIt() throws {
        try check(
            """
            0 renew 11 → batch 1 [11]
            2000 due → batch 2 [11]
            2100 unknown 1 → single 3 [11]
            2200 leader 2 → batch 4 [11]
            2300 unknown 2
            """)
    }

    @Test func theFirstAnswerWinsHoweverLate() throws {
        try check(
            """
            0 renew 11 → batch 1 [11]
            2000 due → batch 2 [11]
            4000 due → batch 3 [11]
            4100 fail 2
            5000 answer 1 → 11 answered
            5100 answer 3
            """)
    }

    @Test func whatFailsIsRepeatedUntilItsOwnTimeIsUp() throws {
        try check(
            """
            0 renew 11 → batch 1 [11]
            10 notPrimary 1
            60 due → batch 2 [11]
            70 leader 0
            1000 renew 12
            7000 due → 11 no leader
            7500 leader 2 → batch 3 [12]
            8000 due → 12 timed out
            """)
    }

    /// Each stream renews its leases at once. The leader takes no batches, and responds after `latency`.
    @Test(arguments: [(1, 1_000), (40, 100), (500, 1)], [1, 60, 600, 5_000] as [Int64])
    func aLeaderWithoutBatchesGetsWhatEtcdWouldSendAndLittleMore(load: (streams: Int, leases: Int), latency: Int64) {
        var forwarding = held(streams: load.streams, leases: load.leases)
        var flying: ArraySlice<(due: Int64, number: UInt64)> = []
        var (answered, now) = (0, Int64(0))
        while !forwarding.isEmpty {
            let (requests, failed) = forwarding.advance(leader: .init(id: 1, term: 1), now: now)
            flying += requests.map { (now + latency, $0.number) }
            #expect(failed.isEmpty && flying.count <= load.streams + 16)
            now += latency
            while let done = flying.popFirst() {
                answered += forwarding.finish(done.number, answers: [.gone], now: done.due).count
            }
        }
        #expect(answered == load.streams * load.leases)
        #expect(now <= latency * Int64(load.streams == 1 ? load.leases / 16 : load.leases))
    }

    @Test func heldRenewalsEndWithTheirStreamOrGoToTheNextLeader() {
        var forwarding = held(streams: 2, leases: 100)
        #expect(forwarding.advance(leader: .init(id: 1, term: 1), now: 0).requests.count == 18)
        #expect(forwarding.advance(leader: .init(id: 1, term: 1), now: 6_000).requests.isEmpty)
        var stopping = forwarding
        #expect(stopping.end(now: 6_000).count == 200)
        #expect(forwarding.close(1, now: 6_000).count == 99)
        #expect(forwarding.advance(leader: .init(id: 2, term: 2), now: 6_000).requests.map(\.questions.count) == [100])
    }

    /// The stream ends after so many of these steps, and a last renewal of it comes after that.
    @Test(arguments: 0...4)
    func onlyAFreshRenewalOfAnEndedStreamLeaves(steps: Int) {
        var forwarding = held(streams: 1, leases: 100)
        let first = Forwarding.Leader(id: 1, term: 1)
        let leaders = [first, first, nil, .init(id: 2, term: 2)]
        for leader in leaders.prefix(steps) {
            for request in forwarding.advance(leader: leader, now: 0).requests {
                _ = forwarding.finish(request.number, answers: [], now: 0)
            }
        }
        var failed = forwarding.close(0, now: 0).count
        forwarding.add(LeaseQuestion(.renewal, 7), on: 0, for: 0, now: 300)
        let (requests, replies) = forwarding.advance(leader: first, now: 500)
        failed += replies.count
        #expect(requests.flatMap(\.questions).map(\.lease) == [7] && failed == 100)
    }

    /// Renewals whose batch the leader has just refused.
    private func held(streams: Int, leases: Int) -> Forwarding {
        var forwarding = Forwarding(timeout: 7_000, resendInterval: 2_000)
        for lease in 0..<streams * leases {
            forwarding.add(LeaseQuestion(.renewal, Int64(lease)), on: UInt64(lease / leases), for: 0, now: 0)
        }
        _ = forwarding.advance(leader: .init(id: 1, term: 1), now: 0)
        forwarding.finishUnknown(1)
        return forwarding
    }

    /// Clients ask in every millisecond, and the leader answers after `latency`.
    @Test(arguments: [2, 60, 600, 1_800] as [Int64], [1, 20])
    func aQuestionTakesAboutOneAnswerAtAnyRateAndDistance(latency: Int64, perMillisecond: Int) {
        var forwarding = Forwarding(timeout: 7_000, resendInterval: 2_000)
        var flying: [(due: Int64, request: Forwarding.Request)] = []
        var (answered, longest, mostFlying) = (0, Int64(0), 0)
        for now in 0..<3 * latency {
            for _ in 0..<perMillisecond { forwarding.add(LeaseQuestion(.renewal, 1), for: now, now: now) }
            while let first = flying.first, first.due <= now {
                flying.removeFirst()
                let answers = first.request.questions.map { _ in LeaseAnswer.gone }
                for reply in forwarding.finish(first.request.number, answers: answers, now: now) {
                    answered += 1
                    longest = max(longest, now - reply.client)
                }
            }
            flying += forwarding.advance(leader: .init(id: 1, term: 1), now: now).requests.map { (now + latency, $0) }
            mostFlying = max(mostFlying, flying.count)
        }
        #expect(answered >= Int(latency) * perMillisecond)
        #expect(longest <= latency + latency / 8 + 1)
        #expect(mostFlying < 80)
    }
}

/// What a leader's slowness does to leases: nothing to those that are renewed, and little to those that are not.
@Suite struct SlowLeaderLeaseTests {
    /// A leader of three with the leases 7 and 8 of twenty seconds. Its followers may be silent for ten.
    private func leader() throws -> LoopTranscript {
        let script = try LoopTranscript(arguments: ["--election-timeout", "10000", "--heartbeat-interval", "100"])
        try script.play(["grant 7 20", "grant 8 20", "pass 100"])
        return script
    }

    private func leases(_ script: LoopTranscript) -> [Int64] { script.loop.core.applier.lessor.leases().sorted() }

    @Test func aRenewalThatCameInTimeCountsWhenItIsConfirmed() throws {
        let script = try leader()
        // A grant of the same id, which will be refused, makes the renewal wait.
        try script.play(["pass 19000", "grant 7 20"])
        #expect(try script.play(["renew 7", "wait 3000"]).isEmpty)
        #expect(try script.play(["b"]) == ["answer renew 7 (renewed(ttl: 20))"])
        try script.play(["pass 1000"])
        #expect(leases(script) == [7])
    }

    /// Lease 9 is unknown, which only a linearizable read can confirm.
    @Test(arguments: [([7, 9], [true, false]), ([9], [true])] as [([Int64], [Bool])])
    func aFollowersGrantedRenewalsDoNotWaitForItsDoubtfulOnes(asked: [Int64], conclusive: [Bool]) throws {
        let script = try leader()
        try script.play(["pass 1000"])
        var answered: [[Bool]] = []
        let then = ConsensusAction.calling { (answers: [LeaseAnswer]) in answered.append(answers.map(\.isConclusive)) }
        script.raftLoop.perform(.renewals(.questions(asked.map { LeaseQuestion(.renewal, $0) }, then: then)))
        #expect(answered.isEmpty == !asked.contains(7))
        try script.play(["pass 200"])
        #expect(answered == [conclusive])
    }

    @Test func aRenewalThatCameTooLateDoesNot() throws {
        let script = try leader()
        try script.play(["pass 19000", "wait 1100", "renew 7"])
        #expect(try script.play(["b"]) == ["answer renew 7 (gone)"])
    }

    @Test func afterAPauseRenewalsAreHeardBeforeLeasesEnd() throws {
        let script = try leader()
        try script.play(["pass 10000", "pause 15000"])
        #expect(try script.play(["pass 1000", "renew 7"]) == ["answer renew 7 (renewed(ttl: 20))"])
        try script.play(["pass 10000"])
        #expect(leases(script) == [7])
    }

    @Test func neitherASecondPauseNorAStopEndsLeases() {
        var clock = LeaseClock(heartbeat: 100, election: 1_000, now: 0)
        for now: Int64 in [6_000, 6_050, 7_550, 7_650] { clock.wake(at: now) }
        #expect(clock.settled == 0)
        for now in stride(from: Int64(7_700), through: 9_000, by: 100) { clock.wake(at: now) }
        clock.stop()
        clock.wake(at: 9_100)
        #expect(clock.settled == 9_000)
    }

    @Test func aHiccupTakesNothingOfTheNextPausesGrace() {
        var clock = LeaseClock(heartbeat: 100, election: 1_000, now: 0)
        for now in Array(stride(from: Int64(400), through: 1_300, by: 100)) + [7_300, 7_400] { clock.wake(at: now) }
        #expect(clock.settled == 1_300)
    }

    @Test func aLeaderThatHearsNoQuorumEndsNoLeases() {
        var clock = LeaseClock(heartbeat: 100, election: 1_000, now: 0)
        for now in stride(from: Int64(100), through: 7_000, by: 100) {
            clock.wake(at: now)
            clock.note(missesRenewals: (1_000...5_000).contains(now))
            #expect(clock.settled == ((1_000..<6_000).contains(now) ? 1_000 : now))
        }
    }

    @Test func timeGoesOnForALeaderThatPausesAllTheTime() {
        var clock = LeaseClock(heartbeat: 100, election: 1_000, now: 0)
        for now in stride(from: Int64(300), to: 60_000, by: 300) {
            clock.wake(at: now)
            #expect(clock.settled >= now - 2_100)
        }
    }

    @Test func aSlowLogDoesNotHoldUpTheRenewalOfALeaseWithACheckpoint() throws {
        let script = try LoopTranscript(arguments: ["--feature-gates=LeaseCheckpoint=true"])
        try script.play(["grant 7 300", "pass 70000", "renew 7"])
        #expect(try script.play(["b"]).isEmpty)
        // The followers get the entry that clears the checkpoint, and only one has it on disk.
        let answers = try (0..<12).flatMap { _ in try script.play(["wait 100", "b"]) }
        #expect(answers == ["answer renew 7 (renewed(ttl: 240))"])
    }
}
