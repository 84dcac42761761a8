import EtcdBolt
import EtcdDisk
import Testing

@testable import EtcdDataDirectory

@Suite struct HistoryFileTests {
    /// New checksums erase the evidence that `db` may be another file, so the history must keep it.
    @Test(
        arguments: [[.missing], [.corrupt], [.outdated], [.missing, .outdated], [.outdated, .missing]]
            as [[ChecksumOrigin]])
    func aFullDiskKeepsAsMuchDoubtAsAnother(starts: [ChecksumOrigin]) throws {
        let records = try [false, true].map { isFull in
            let disk = MemoryDisk()
            try disk.createDirectory("member")
            let file = HistoryFile(beside: "member/snap", on: disk)
            try file.begin()
            if isFull { disk.faults.spaceLimit = 0 }
            for origin in starts { try file.withdrawConfirmation(origin) }
            #expect(disk.exists("member/history") != isFull)
            let record = try #require(file.read())
            disk.faults.spaceLimit = nil
            try file.write(record)
            #expect(try disk.list("member") == ["history"])
            return record
        }
        #expect(records[0].needsTrial && !records[0].isConfirmed)
        #expect(records[0].isExchanged == starts.contains(.outdated))
        #expect(records[1].needsTrial && !records[1].isConfirmed && records[1].isExchanged == records[0].isExchanged)
    }
}
