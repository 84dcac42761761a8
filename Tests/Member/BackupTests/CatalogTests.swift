import EtcdDataDirectory
import EtcdLineage
import Testing

@testable import EtcdBackup

/// Which line a restore takes; nil where it asks. The first line has the entries and revisions 1 to 100 of the history "a".
@Suite struct CatalogTests {
    /// Without a history, a line is as the first release wrote it.
    private func chosen(
        _ target: RestoreTarget, cluster: UInt64 = 1, _ history: Character?, _ indexes: ClosedRange<UInt64>,
        first: Character? = "a", hasExpiredParent: Bool = false, isForked: Bool = false, isChild: Bool = true
    ) -> Int? {
        let lines = [(1, first, 1...100), (cluster, history, indexes)].enumerated().map { position, line in
            let headers = [line.2.lowerBound, line.2.upperBound].map { index in
                var header = BackupHeader()
                (header.clusterID, header.history) = (line.0, line.1.map { Lineage($0, through: index) })
                header.lineID = UInt64(position + 1)
                header.elapsed = hasExpiredParent && position == 1 ? 1 : 0
                if position == 1, isForked || isChild && history == "a" { header.parent = Fork(lineID: 1, index: 10) }
                // The clock runs backwards, which must not matter.
                header.end = Moment(index: index, revision: Int64(index), time: -Int64(index))
                return header
            }
            let end = LineEnd(
                line: BackupLine(number: position + 1, opening: headers[0]), head: headers[1], hasBase: true)
            return LineContents(end: end, files: LineFiles(), bases: [headers[0]])
        }
        return try? BackupCatalog(lines: lines).line(for: target).line.number
    }

    @Test func afterAGap() {
        let targets: [RestoreTarget] = [.newest, .revision(100), .revision(150), .index(50)]
        #expect(targets.map { chosen($0, "a", 150...200) } == [2, 1, 2, 1])
    }

    @Test func onlyARecordedParentIsAnAncestor() {
        #expect(chosen(.newest, "a", 150...200, isChild: false) == nil)
        #expect(chosen(.newest, nil, 150...200, first: nil) == nil)
    }

    /// It may be a copy on which the upgrade was tried.
    @Test func nothingShowsWhatGoesOnFromAFileOfTheFirstReleaseAfterAGap() {
        #expect(chosen(.newest, "a", 150...200, first: nil) == nil)
    }

    /// As in a rolling restart that turns encryption on. A parent that has gone further may have been written by a copy.
    @Test func linesThatOverlapInOneHistory() {
        #expect(chosen(.newest, "a", 20...200) == 2)
        #expect(chosen(.newest, "a", 20...90) == nil)
    }

    @Test(arguments: [.revision(50), .index(50)] as [RestoreTarget])
    func whatOneHistoryHadWithoutFilesIsNotTakenFromAnother(target: RestoreTarget) {
        #expect(chosen(target, "b", 150...200) == nil)
        #expect(chosen(target, "b", 150...200, hasExpiredParent: true) == nil)
        #expect(chosen(target, "b", 150...200, isForked: true) == nil)
    }

    /// A cluster that has started empty has the same ID, a restored one another.
    @Test(arguments: [1, 2] as [UInt64])
    func besideAnotherHistory(cluster: UInt64) {
        for indexes in [1...20, 1...500, 150...200] as [ClosedRange<UInt64>] {
            #expect(chosen(.newest, cluster: cluster, "b", indexes) == nil)
        }
        #expect(chosen(.revision(10), cluster: cluster, "b", 1...20) == nil)
        #expect(chosen(.revision(50), cluster: cluster, "b", 1...20) == 1)
        #expect(chosen(.revision(500), cluster: cluster, "b", 1...500) == 2)
    }
}
