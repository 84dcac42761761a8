import EtcdBackup

extension LineContents {
    /// What its headers say must exist, and does not. Without `lines`, only the timeline's own files count.
    func losses(among lines: [LineContents]?, isTip: Bool, in archive: BackupArchive) throws -> [String] {
        var losses: [String] = []
        if hasLostStart {
            losses.append("its oldest moments are lost: a base snapshot that has not expired is gone or unusable")
        }
        guard let lines else { return losses }
        // Once its own first base has expired, its parent is beyond the retention.
        if bases.first?.previousBase?.index == 0, lacksParent(among: lines), try archive.lacksLine(before: line.number)
        {
            losses.append("the timeline before it is gone, but has neither expired nor been deleted")
        }
        guard isTip, let expected = bases.last?.keptNames, !expected.isEmpty else { return losses }
        return try losses
            + archive.keptMoments(expecting: expected).lost.map {
                "the moment kept as \($0) is gone; if that is meant, run `etcdutl backup delete URL --kept \($0)`"
            }
    }
}
