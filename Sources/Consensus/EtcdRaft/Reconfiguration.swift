import EtcdRaftMessages

extension ConfState {
    /// Whether members can start from this configuration. They cannot if it contradicts itself or is joint.
    public var isWhole: Bool {
        let none = ProgressTracker(maximumInflightMessages: 1, maximumInflightBytes: 0)
        return votersOutgoing.isEmpty && ConfigurationChanger(restoring: self, like: none, lastIndex: 0) != nil
    }

    /// The configuration that ``RawNode/applyConfigurationChange(_:)`` makes of this one.
    package func applying(_ change: ConfigurationChangeV2) throws(ConfigurationChangeError) -> ConfState {
        let none = ProgressTracker(maximumInflightMessages: 1, maximumInflightBytes: 0)
        var changer = ConfigurationChanger(emptyLike: none, lastIndex: 0)
        try changer.restore(self)
        try changer.apply(change)
        return changer.configuration.confState
    }
}

extension Replica {
    /// Makes a committed configuration change effective.
    func apply(_ change: ConfigurationChangeV2) throws(ConfigurationChangeError) -> ConfState {
        var changer = ConfigurationChanger(tracker, lastIndex: log.lastIndex)
        try changer.apply(change)
        return switchTo(changer)
    }

    /// Whether `state` describes a valid configuration.
    func isRestorable(_ state: ConfState) -> Bool { restored(state) != nil }

    /// Takes over the configuration of a snapshot or of storage.
    /// - Returns: False if `state` is not a valid configuration.
    func adopt(_ state: ConfState) -> Bool {
        guard let changer = restored(state) else { return false }
        _ = switchTo(changer)
        return true
    }

    private func restored(_ state: ConfState) -> ConfigurationChanger? {
        ConfigurationChanger(restoring: state, like: tracker, lastIndex: log.lastIndex)
    }

    /// Whether `state` describes a valid configuration, without a member to take it over.
    static func isConfiguration(_ state: ConfState) -> Bool {
        let tracker = ProgressTracker(maximumInflightMessages: 1, maximumInflightBytes: 1)
        return ConfigurationChanger(restoring: state, like: tracker, lastIndex: 0) != nil
    }

    private func switchTo(_ changer: ConfigurationChanger) -> ConfState {
        tracker.replace(configuration: changer.configuration, progress: changer.progress)
        note(.info, "\(id.hex) switched to configuration \(tracker.configuration)")
        let state = tracker.configuration.confState
        isLearner = tracker[id]?.isLearner ?? false
        if role == .leader { leadConfiguration() }
        return state
    }

    /// What a leader does when its configuration changed.
    private func leadConfiguration() {
        if tracker[id] == nil || isLearner {
            if settings.stepDownOnRemoval { becomeFollower(term: term, leader: 0) }
            return
        }
        if maybeCommit() {
            // A smaller quorum may already have what a larger one lacked.
            releasePostponedReads()
            broadcastAppend()
        } else {
            for member in tracker.ids where member != id { sendAppend(to: member, sendIfEmpty: false) }
        }
        answerConfirmedReads()
        if leadership.transferee != 0 && !tracker.configuration.voters.contains(leadership.transferee) {
            leadership.transferee = 0
        }
    }
}

extension ConfState {
    /// Whether this and `other` describe the same members, in any order.
    func isEquivalent(to other: ConfState) -> Bool {
        voters.sorted() == other.voters.sorted() && learners.sorted() == other.learners.sorted()
            && votersOutgoing.sorted() == other.votersOutgoing.sorted()
            && learnersNext.sorted() == other.learnersNext.sorted() && autoLeave == other.autoLeave
    }
}
