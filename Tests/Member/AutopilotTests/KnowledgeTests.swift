import EtcdDataDirectory
import EtcdDisk
import EtcdLineage
import EtcdRaftMessages
import Testing

@testable import EtcdAutopilot

/// What the autopilot still knows after restarts and failovers, and what it must not believe.
@Suite struct KnowledgeTests {
    /// Revision 100 is older than the retention when `events` begin, and revision 200 is new. Afterwards all history should go.
    private func compaction(members: String, after events: String) throws -> Int64? {
        let cluster = AutopilotCluster()
        try cluster.play("\(members), write 100, wait 700, write 100, wait 10, \(events), fill, wait 3")
        return cluster.compaction
    }

    @Test(arguments: [
        "wait 1",
        "kill 1, lead 2",
        "stop 3, start 3, lead 3",
        "kill 1, kill 2, kill 3, start 1, start 2, start 3, lead 2",
        // Only the others know.
        "wipe 3, start 3, lead 3",
        "wipe 3, start 3, wait 10, wipe 2, start 2, wait 10, wipe 1, start 1, lead 2",
        "remove 3, start 4, wait 10, remove 2, start 5, wait 10, remove 1, lead 4",
        "start 4, stall 4, wait 200, wipe 1, wipe 2, wipe 3, resume 4, lead 4",
    ])
    func aClusterKeepsTheAges(events: String) throws {
        #expect(try compaction(members: "start 1, start 2, start 3", after: events) == 100)
    }

    @Test(
        arguments: [
            ("stop 1, start 1", 100),
            ("kill 1, start 1", 100),
            // Runs add up, and the time between them does not count.
            ("wait 300, stop 1, start 1, wait 300", 200),
            ("stop 1, wait 1000, start 1", 100),
            // A run that ends while it replays its log leaves the file as it is.
            ("stop 1, start 1, stall 1, wait 100, stop 1, resume 1, start 1", 100),
            ("wipe 1, start 1", nil),
            // Another history reaches the same term, index and revision.
            ("stop 1, empty, write 100, write 100, start 1", nil),
            ("stop 1, empty, start 1, wait 1, write 100, write 100", nil),
            // Another database beside the same log.
            ("stop 1, swap 50, start 1, wait 1, write 500", nil),
        ] as [(String, Int64?)])
    func aLoneMemberKeepsTheAgesOfItsOwnHistory(events: String, expected: Int64?) throws {
        #expect(try compaction(members: "start 1", after: events) == expected)
    }

    @Test(
        arguments: [
            ("kill 3", nil),
            ("kill 3, lead 2", nil),
            ("kill 1, kill 2, kill 3, start 1, start 2, lead 2", nil),
            ("kill 3, wipe 2, start 2, lead 2", nil),
            ("remove 3, lead 2", 100),
            ("stop 3, start 3, wait 10, kill 3, lead 2", 100),
        ] as [(String, Int64?)])
    func theLongestRetentionHoldsWhileItsMemberIsDown(events: String, expected: Int64?) throws {
        #expect(try compaction(members: "start 1, start 2, start 3 3600", after: events) == expected)
    }

    @Test func exchangesNeitherAgeTheRevisionsNorBlurThem() {
        var timelines = [RevisionTimeline(), RevisionTimeline()]
        let end: Int64 = 20_000
        for second in 1...end {
            let (own, now) = (Int(second / 25 % 2), second * 1_000)
            timelines[Int(second % 2)].note(revision: second, now: now)
            guard second % 25 == 0 else { continue }
            timelines[own].note(revision: second, now: now)
            timelines[own].merge(timelines[1 - own].ages(now: now), receivedAt: now, now: now)
            #expect(timelines[own].samples.count <= RevisionTimeline.capacity)
        }
        for age in stride(from: Int64(100), to: 15_000, by: 100) {
            #expect((age...age + age / 4).contains(end - timelines[0].revision(age: age * 1_000, now: end * 1_000)))
        }
    }

    @Test(arguments: [(5, Int64.max), (5, Int64.min), (5, -1), (-1, 9_000), (Int64.max, 9_000)] as [(Int64, Int64)])
    func anImpossibleAgeIsIgnored(revision: Int64, age: Int64) {
        var facts = MemberAutopilot.Facts(cluster: .init(now: 0, members: []), lineage: Lineage(origin: Lineage.empty))
        facts.lineage.note(Entry(term: 2, index: 1, data: [1]))
        facts.cluster.appliedIndex = 1
        facts.cluster.revision = 10
        var knowledge = Knowledge()
        knowledge.learn(
            AutopilotRecord(anchor: .init(endOf: facts.lineage), ages: [.init(revision: revision, milliseconds: age)]),
            now: 0)
        #expect(knowledge.follow(facts, AutopilotPace())?.ages == [.init(revision: 10, milliseconds: 0)])
    }

    @Test func aNewRetentionIsSavedAtOnce() {
        var facts = MemberAutopilot.Facts(cluster: .init(now: 0, members: []), lineage: Lineage(origin: Lineage.empty))
        // So that the empty list of members counts as an old one.
        facts.cluster.committedIndex = 1
        var knowledge = Knowledge()
        let first = knowledge.follow(facts, AutopilotPace())
        let unchanged = knowledge.follow(facts, AutopilotPace())
        knowledge.retentions[2] = 3_600_000
        let changed = knowledge.follow(facts, AutopilotPace())
        #expect(first != nil && unchanged == nil && changed?.retentions.map(\.milliseconds) == [3_600_000])
    }

    @Test func theLargestRecordFitsAndACorruptFileIsIgnored() throws {
        let disk = MemoryDisk()
        try disk.createDirectory("/member")
        let file = AutopilotFile(beside: "/member/snap", on: disk)
        let record = AutopilotRecord(
            anchor: .init(term: .max, fingerprint: .max, index: .max),
            ages: Array(
                repeating: .init(revision: .max, milliseconds: RevisionTimeline.maximumAge),
                count: RevisionTimeline.capacity),
            retentions: Array(repeating: .init(member: .max, milliseconds: .max), count: AutopilotRecord.maximumMembers)
        )
        try file.write(record)
        #expect(file.read() == record)
        let raw = try disk.open("/member/autopilot", .create)
        defer { raw.close() }
        try raw.write([0xfe], at: 1)
        #expect(file.read() == nil)
        try raw.truncate(to: 2)
        #expect(file.read() == nil)
    }
}
