import Testing

@testable import EtcdBackup

/// Which line a restore takes; nil where it asks.
@Suite struct CatalogTests {
    private static let hour: Int64 = 3_600_000_000_000

    private func chosen(
        _ target: RestoreTarget, _ second: (cluster: UInt64, hours: ClosedRange<Int64>, revisions: ClosedRange<Int64>),
        isEncrypted: Bool = false
    ) -> Int? {
        let lines = [(cluster: 1, hours: 1...5, revisions: 1...100), second].enumerated().map { position, line in
            var (opening, head) = (BackupHeader(), BackupHeader())
            opening.clusterID = line.cluster
            if isEncrypted, position == 1 { opening.suffix = ".age" }
            opening.end = Moment(revision: line.revisions.lowerBound, time: line.hours.lowerBound * Self.hour)
            head.end = Moment(revision: line.revisions.upperBound, time: line.hours.upperBound * Self.hour)
            let end = LineEnd(line: BackupLine(number: position + 1, opening: opening), head: head, hasBase: true)
            return LineContents(end: end, files: LineFiles())
        }
        return try? BackupCatalog(lines: lines).line(for: target).line.number
    }

    @Test func afterAGapOrARestore() {
        for cluster in [1, 2] as [UInt64] {
            let later = (cluster, 6...9 as ClosedRange<Int64>, 150...200 as ClosedRange<Int64>)
            #expect(chosen(.newest, later) == 2)
            #expect(chosen(.time(2 * Self.hour), later) == 1)
            #expect(chosen(.time(7 * Self.hour), later) == 2)
            #expect(chosen(.revision(100), later) == 1)
            #expect(chosen(.revision(150), later) == 2)
        }
    }

    @Test func afterAClusterThatStartedEmpty() {
        #expect(chosen(.newest, (1, 6...9, 1...20)) == nil)
        #expect(chosen(.revision(10), (1, 6...9, 1...20)) == nil)
        #expect(chosen(.revision(50), (1, 6...9, 1...20)) == 1)
        #expect(chosen(.time(2 * Self.hour), (1, 6...9, 1...20)) == 1)
    }

    @Test func afterARollingRestartThatTurnsEncryptionOn() {
        #expect(chosen(.newest, (1, 4...9, 90...200), isEncrypted: true) == 2)
        #expect(chosen(.newest, (1, 4...9, 90...200)) == nil)
        #expect(chosen(.newest, (2, 4...9, 90...200), isEncrypted: true) == nil)
        #expect(chosen(.newest, (1, 2...9, 20...200), isEncrypted: true) == nil)
    }

    @Test func besideAnotherCluster() {
        #expect(chosen(.newest, (2, 2...9, 1...500)) == nil)
        #expect(chosen(.time(3 * Self.hour), (2, 2...9, 1...500)) == nil)
    }
}
