import EtcdRaftMessages
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

@Suite struct WALArchiveTests {
    /// After a failure, a leader keeps in memory all that follows a snapshot on its way.
    @Test(arguments: [UInt64(5), 49, 50, 80])
    func onlyEntriesThatWereToBeKeptCountAsAFailure(next: UInt64) throws {
        let archive = WALArchive(readBytes: 1 << 20)
        archive.add(repeatElement(1, count: 99), after: (1, 1))
        archive.notePurge(before: 50)
        // A member that leads by now wants older ones, too late.
        archive.notePurge(before: 5)
        #expect(archive.take(from: next, for: 2, maximumSize: .max).isEmpty)
        let read = try #require(archive.nextReads { _ in true }.first).read
        archive.finish(read, for: 2, nil)
        #expect(archive.term(of: next - 1) == nil)
        #expect(archive.hasFailed == (next >= 50))
    }
}
