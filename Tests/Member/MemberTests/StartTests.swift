import EtcdBackend
import EtcdDisk
import EtcdMVCC
import EtcdRaftMessages
import EtcdWriteAheadLog
import TestSupport
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// Starts from what killed members and damaged disks leave behind.
@Suite struct StartTests {
    private static let cluster = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3"

    private func entry(_ index: UInt64, put key: String) -> Entry {
        let data = Requests.put(key, "1").withUnsafeBytes { LogEntry.encode(.put, request: $0, id: index) }
        return Entry(term: 1, index: index, data: data)
    }

    /// The database of a member that was killed has applied more than its log says is committed, or even holds. What is
    /// acknowledged after the start must not land in places that it takes for applied.
    @Test(arguments: [(inLog: 3, forced: true), (0, true), (2, true), (0, false), (2, false)] as [(Int, Bool)])
    func whatTheDatabaseHasAppliedCounts(inLog: Int, forced: Bool) throws {
        let member = try forced ? SimulatedMember(name: "b", cluster: Self.cluster) : SimulatedMember()
        try member.settle()
        let last = member.consensus.log.lastIndex
        let log = member.opened.log
        // The log holds some of three writes, and does not say that they are committed; the database has all of them.
        try log.append((0..<UInt64(inLog)).map { entry(last + $0 + 1, put: "k\($0)") })
        try log.synchronize()
        member.store.begin()
        member.store.put(key: Array("k".utf8), value: [], lease: 0)
        _ = member.store.end()
        member.core.applier.backend.setConsistentIndex(last + 3, term: 1)
        try member.stop()

        let arguments = forced ? ["--force-new-cluster"] : []
        let next = try SimulatedMember(
            name: forced ? "b" : "default", cluster: forced ? Self.cluster : "", disk: member.disk, arguments: arguments
        )
        try next.elect()
        #expect(next.consensus.isLeader && next.core.confState.voters.count == 1)
        let id = next.put("after", "1")
        try next.settle()
        #expect(next.takeReply(id) != nil)
        #expect(try next.contents() == ["k": "", "after": "1"])
        try next.restart()
        try next.elect()
        #expect(try next.contents() == ["k": "", "after": "1"])
    }

    /// A start that fails leaves names that are not durable. What the next one acknowledges is there after a power loss.
    @Test func whatFollowsAFailedStartOutlastsAPowerLoss() throws {
        for operation in 1...50 {
            let disk = MemoryDisk()
            disk.faults.failing = (operation, 5)
            _ = try? SimulatedMember(disk: disk)
            disk.faults.failing = nil
            disk.endProcess()
            let member = try SimulatedMember(disk: disk)
            try member.elect()
            let id = member.put("k", "1")
            try member.settle()
            #expect(member.takeReply(id) != nil)
            var random = SplitMix64(seed: UInt64(operation))
            disk.crash(random: &random)
            let next = try SimulatedMember(disk: disk)
            try next.elect()
            #expect(try next.contents() == ["k": "1"], "operation \(operation)")
        }
    }

    @Test func aDatabaseFarAheadOfTheLogBelongsToAnother() throws {
        let member = try SimulatedMember()
        try member.settle()
        member.core.applier.backend.setConsistentIndex(1 << 40, term: 1)
        try member.stop()
        #expect {
            try member.reopen()
        } throws: { "\($0)".contains("they do not belong together") }
    }

    /// A restart replays the log, and leaves the database as it is: members that have applied the same hold equal files.
    @Test func aRestartLeavesTheDatabaseAsItIs() throws {
        let trio = try Trio(seed: 3)
        let leader = try trio.elect()
        for member in trio.members {
            let url = "http://\(member.configuration.name)"
            member.publish(.init(name: member.configuration.name, clientURLs: [url]), now: member.now)
            try trio.settle()
        }
        leader.decideClusterVersion([.server, .server, .server], now: leader.now)
        leader.put("a", "1")
        try trio.settle()
        for member in trio.members { try member.commitNow() }
        let hashes = try trio.members.map { try $0.core.applier.backend.snapshot().hash() }
        #expect(Set(hashes).count == 1)
        for member in trio.members where !member.consensus.isLeader {
            try member.restart()
            for _ in 0..<3 { try trio.tick() }
            try member.commitNow()
            #expect(try member.core.applier.backend.snapshot().hash() == hashes[0])
        }
    }

    /// Members may have different quotas: each looks at what it applies, and not only at what its own clients ask.
    @Test func aLargeWriteThatIsAppliedRaisesTheAlarm() throws {
        let trio = try Trio(seed: 4, arguments: ["--quota-backend-bytes", "200000"])
        let leader = try trio.elect()
        leader.put("a", String(repeating: "v", count: 1_000))
        try trio.settle()
        #expect(leader.core.applier.raisedAlarms == [])
        leader.put("b", String(repeating: "v", count: 200_000))
        try trio.settle()
        #expect(leader.core.applier.isOutOfSpace)
    }

    /// The newest snapshot says where the log is read from. When its file is damaged, the one before it counts, whose record is in an
    /// earlier segment.
    @Test(arguments: [false, true])
    func aStartReadsTheLogFromTheNewestGoodSnapshot(isDamaged: Bool) throws {
        let member = try SimulatedMember()
        try member.elect()
        var expected: [String: String] = [:]
        for round in 1...3 {
            for number in 1...10 {
                let (key, value) = ("key \(number)", String(repeating: "\(round)", count: 100))
                member.put(key, value)
                expected[key] = value
                try member.settle()
            }
            try member.commitNow(withSnapshot: round < 3)
        }
        try member.stop()
        let names = try member.disk.list("data/member/snap").filter { $0.hasSuffix(".snap") }
        let newest = try #require(names.last)
        if isDamaged { try member.disk.open("data/member/snap/\(newest)", .write).truncate(to: 20) }
        let segments = try member.disk.list("data/member/wal").filter { $0.hasSuffix(".wal") }
        #expect(names.count == 2 && segments.count > 6)

        try member.reopen()
        #expect(member.opened.directory.notes.count == (isDamaged ? 1 : 0))
        #expect(member.opened.directory.snapshot.metadata.index < member.consensus.log.lastIndex)
        #expect(newest.contains(String(member.opened.directory.snapshot.metadata.index, radix: 16)) == !isDamaged)
        try member.elect()
        #expect(try member.contents() == expected)
    }

    /// What is damaged on the disk is no broken rule of the program: the start ends with the reason and with what to do.
    @Test func aLogThatLostItsEndIsRefused() throws {
        let member = try SimulatedMember()
        try member.settle()
        let state = HardState(term: 1, commit: member.consensus.log.lastIndex + 5)
        try member.opened.log.append([], hardState: state)
        try member.stop()
        #expect {
            try member.reopen()
        } throws: { "\($0)".contains("are committed; remove this member from its cluster and add it again") }
    }
}
