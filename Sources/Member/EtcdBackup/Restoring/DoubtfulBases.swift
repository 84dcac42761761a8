/// Which bases may have wrong keys. A member that has gone wrong saves bases until it is found out, and nothing in them shows it.
/// The entries in the log files are right all the same, so an earlier base leads to the right state.
extension BackupCatalog {
    /// How long a member can be wrong before its repair, in nanoseconds: members compare their whole stores once a day.
    private static let longestUnnoticed: Int64 = 25 * 3_600_000_000_000

    /// Whether its member was repaired soon afterwards. The repair may have made it begin a new line.
    func doubts(_ base: BackupHeader) -> Bool {
        !base.followsRepair
            && lines.lazy.flatMap(\.bases).contains { repair in
                repair.followsRepair && repair.clusterID == base.clusterID
                    && (base.memberID == 0 || repair.memberID == base.memberID)
                    && repair.end.index >= base.end.index && repair.end.time &- base.end.time < Self.longestUnnoticed
            }
    }

    /// `bases`, which are oldest first, in the order in which a restore tries them. Of the doubtful ones, the oldest is the likeliest
    /// to be from before the damage.
    func byTrust(_ bases: [BackupHeader]) -> [BackupHeader] {
        bases.reversed().filter { !doubts($0) } + bases.filter(doubts)
    }
}
