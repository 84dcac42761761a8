import EtcdObjectStore

extension Standby {
    /// Decides whether a member may start from this standby, whose last survey has ended in `failure`, and throws if not.
    /// `isFollowedStore` says that the survey has asked the store with which a follower has last caught up.
    package func approveTakeover(after failure: (any Error)?, isFollowedStore: Bool, warn: (String) -> Void) throws {
        guard let moment = replay?.moment, !(failure is StandbyFailure) else {
            throw failure ?? BackupError.refused("the standby has no state yet")
        }
        if let failure {
            // The operator can fix all else, and would otherwise lose writes that the backup has.
            let isGone = isFollowedStore && (failure as? ObjectStoreError)?.isSilence == true
            let seen = findings.hasRival && wanted == nil ? "another history" : isBehind ? "another newest state" : nil
            if isGone, let seen { warn("when the standby last saw the backup, it had \(seen)") }
            guard isGone && seen == nil || takeover != .newest else {
                throw BackupError.refused(
                    "the standby cannot catch up: \(failure)\ncheck the URL, the credentials, the key and --timeline, or take over at "
                        + "\(moment) of timeline \(lineNumber) \(hasChosenHistory ? "" : "without --timeline and ")"
                        + "with --at-index \(moment.index)")
            }
        }
        guard hasChosenHistory else {
            throw BackupError.refused(
                "the standby has timeline \(lineNumber), and could not move to --timeline\(failure.map { ": \($0)" } ?? "")"
            )
        }
        guard takeover == .newest || takeover == .index(moment.index) else {
            throw BackupError.refused(
                "the standby would take over at \(moment), not at --at-index\(failure.map { ": \($0)" } ?? "")")
        }
        if let failure { warn("warning: there may be a newer state, but the standby is used as it is: \(failure)") }
        // Removing a drill's folder by hand is a way to choose, but so could a successor be lost.
        if wanted == nil, findings.highestRevision > moment.revision {
            warn(
                "warning: the standby has seen revision \(findings.highestRevision) in a backup, perhaps of another history"
            )
        }
    }
}
