import EtcdBolt
import EtcdDisk
import EtcdLineage
import Testing

@testable import EtcdDataDirectory

@Suite struct HistoryFileTests {
    /// New checksums erase the evidence that `db` may be another file, so the history must keep it, also on a full disk.
    @Test(
        arguments: [[.missing], [.corrupt], [.outdated], [.missing, .outdated], [.outdated, .missing]]
            as [[ChecksumOrigin]], [false, true])
    func newChecksumsAreRememberedUntilAStartHasSavedItsRecord(starts: [ChecksumOrigin], isFull: Bool) throws {
        let disk = MemoryDisk()
        try disk.createDirectory("member")
        let file = HistoryFile(beside: "member/snap", on: disk)
        try file.begin()
        if isFull { disk.faults.spaceLimit = 0 }
        for origin in starts { try file.noteRenewal(origin) }
        disk.faults.spaceLimit = nil
        let record = try #require(file.read())
        try file.expect(nil, after: record)
        #expect(file.renewal == (starts.contains(.outdated) ? .outdated : .missing))
        try file.write(record)
        #expect(try disk.list("member") == ["history"])
    }

    @Test(arguments: ["history.unconfirmed", "history.exchanged"])
    func aFileThatRelease0_2HasRenamedOnAFullDiskIsRead(name: String) throws {
        let disk = MemoryDisk()
        try disk.createDirectory("member")
        let file = HistoryFile(beside: "member/snap", on: disk)
        let record = HistoryRecord(Lineage(origin: 7, through: 3))
        try file.write(record)
        try disk.rename("member/history", to: "member/\(name)")
        #expect(file.read() == record && file.renewal != .stored)
    }

    /// Wherever the disk fails during a start with a file that has lost its checksums, a later start still owes it a comparison.
    @Test func aStartThatFailsForgetsNoTrial() throws {
        for operation in 1... {
            let member = try SimulatedMember()
            try member.elect()
            member.put("key", "value")
            try member.settle()
            try member.commitNow()
            try member.stop()
            try member.disk.remove(member.opened.paths.checksums)
            member.disk.faults.failing = (operation, 5)
            let hasStarted = (try? member.reopen()) != nil
            let hasFailed = member.disk.faults.failing == nil
            member.disk.faults.failing = nil
            if hasStarted { try member.stop() } else { member.disk.endProcess() }
            try member.reopen()
            #expect(member.core.history.record.standing.isOnTrial, "operation \(operation)")
            if !hasFailed { return }
        }
    }
}
