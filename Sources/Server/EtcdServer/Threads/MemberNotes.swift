import EtcdConsensus
import EtcdMemberCore
import EtcdMembership
import EtcdRepair
import Logging

/// Logs what happens to a member, and updates the peer connections when the membership changes.
extension MemberThread {
    private var localID: Logger.Metadata.Value { .string(Identity.text(running.status.memberID)) }

    func log(_ note: MemberNote) {
        switch note {
        case .triggersSnapshot(let index):
            logger.info("triggering snapshot", metadata: ["local-member-applied-index": .stringConvertible(index)])
        case .savedSnapshot(let index):
            logger.info("saved snapshot", metadata: ["snapshot-index": .stringConvertible(index)])
        case .appliesSnapshot(let incoming, let from, let appliedIndex):
            logger.info(
                "applying snapshot",
                metadata: [
                    "current-snapshot-index": .stringConvertible(from),
                    "current-applied-index": .stringConvertible(appliedIndex),
                    "incoming-leader-snapshot-index": .stringConvertible(incoming.index),
                    "incoming-leader-snapshot-term": .stringConvertible(incoming.term),
                ])
        case .appliedSnapshot(let index, let appliedIndex):
            logger.info(
                "applied snapshot",
                metadata: [
                    "current-snapshot-index": .stringConvertible(index),
                    "current-applied-index": .stringConvertible(appliedIndex),
                ])
        case .startsAutoCompaction(let revision):
            logger.info("starting auto compaction", metadata: ["revision": .stringConvertible(revision)])
        case .autopilot(let note): AutopilotLog(logger: logger, metrics: running.metrics.autopilot).write(note)
        case .finishedCompaction(let revision, let milliseconds):
            noteCompaction(milliseconds: milliseconds)
            logger.info(
                "finished scheduled compaction",
                metadata: [
                    "compact-revision": .stringConvertible(revision), "took": .string("\(milliseconds)ms"),
                ])
        case .integrity(let note): log(note)
        case .ruled(let ruling): log(ruling)
        case .lostEntries(let index): logLoss(through: index)
        case .givesUp(let reason):
            logger.error(
                "\(reason.what); giving up leadership before stopping", metadata: ["error": .string("\(reason.error)")])
        case .startsDefragmentation, .finishedDefragmentation, .failedDefragmentation, .defragmentationOvertaken:
            logDefragmentation(note)
        case .clusterVersion, .aboveMaximumVersion, .downgrade, .readyToDowngrade: logVersion(note)
        }
    }

    private func logLoss(through index: UInt64?) {
        guard let index else { return logger.info("this member no longer waits for lost entries, and votes as usual") }
        logger.warning(
            "this member's log is older than what it has acknowledged; it catches up, and elects no member that lacks those entries",
            metadata: ["lost-through-index": .stringConvertible(index)])
    }

    private func log(_ ruling: Ruling) {
        let text =
            ruling.isCertain
            ? "releases of etcd apply an entry differently; this member has applied it as the other members do"
            : "releases of etcd apply an entry differently; this member compares hashes before it acknowledges more"
        running.peers.warn(text, about: "", ["entry-index": .stringConvertible(ruling.index)])
    }

    /// Raft goes on over the connections that the others open, but comparisons need this member's own.
    private func warnIfCutOff() {
        guard core.leader != 0, running.peers.statuses.values.allSatisfy({ $0.streamsIn == 0 }) else { return }
        running.peers.warn(
            "this member cannot connect to any other, so its store is not compared and may differ from theirs",
            about: "",
            ["advice": "check its name servers and the way to the peer URLs; `etcdctl doctor` compares the members"])
    }

    private func log(_ note: Integrity.Note) {
        switch note {
        case .check(let note):
            HashCheckLog(logger: logger, memberID: running.status.memberID, timeout: core.settings.requestTimeout)
                .write(note)
        case .compared(let verdict, let revision, let differing):
            running.repairs.count(verdict)
            guard verdict == .undecided else { return }
            guard !differing.isEmpty else { return warnIfCutOff() }
            running.peers.warn(
                "this member's store differs from that of other members, and no majority shows which are right",
                about: "",
                [
                    "revision": .stringConvertible(revision),
                    "remote-peer-ids": .array(differing.map { .string(Identity.text($0)) }),
                    "advice": "bring back any member that is down; `etcdctl doctor` shows both sides",
                ])
        case .refusesClients(let refuses):
            running.repairs.isUndecided.store(refuses, ordering: .relaxed)
            guard refuses else { return logger.warning("the dispute is over; this member serves clients again") }
            logger.error(
                "this member waits for a decision",
                metadata: [
                    "reason": "its store differs from that of other members, and no majority shows which are right",
                    "advice":
                        "bring back any member that is down; `etcdctl doctor` shows both sides, and the command for each choice",
                ])
        case .otherKeys(let revision, let differing):
            running.peers.warn(
                "this member's keys differ from those of other members", about: "",
                [
                    "revision": .stringConvertible(revision),
                    "remote-peer-ids": .array(differing.map { .string(Identity.text($0)) }),
                    "advice":
                        "it serves until the leader's corruption check raises the alarm; `etcdctl doctor` shows both sides",
                ])
        case .otherVoters(let differing):
            running.peers.warn(
                "this member counts other voters than other members, so writes may be acknowledged without a quorum",
                about: "",
                [
                    "remote-peer-ids": .array(differing.map { .string(Identity.text($0)) }),
                    "advice": "`etcdctl doctor` shows the lists; all members need the same --max-learners",
                ])
        case .otherRecords(let differing):
            running.peers.warn(
                "this member has the same keys as other members, but other leases, users or roles; it goes on serving",
                about: "",
                [
                    "remote-peer-ids": .array(differing.map { .string(Identity.text($0)) }),
                    "advice": "etcd leaves such differences; `etcdctl doctor` shows which member to replace",
                ])
        case .otherPasswords(let member):
            logger.warning(
                "this member's stored passwords differ from another member's",
                metadata: [
                    "remote-peer-id": .string(Identity.text(member)),
                    "advice":
                        "set them again with `etcdctl user passwd`; those that were set through etcd 3.4 may differ in their salt alone",
                ])
        case .donates(let member):
            logger.info(
                "sending the store to a damaged member, since a majority has the same",
                metadata: ["remote-peer-id": .string(Identity.text(member))])
        }
    }

    private func logDefragmentation(_ note: MemberNote) {
        let disk = running.metrics.disk
        switch note {
        case .startsDefragmentation(let fileSize, let sizeInUse):
            disk.defragmentationsRunning.set(1)
            logger.info(
                "starting defragmentation",
                metadata: [
                    "current-db-size-bytes": .stringConvertible(fileSize),
                    "current-db-size-in-use-bytes": .stringConvertible(sizeInUse),
                ])
            return
        case .finishedDefragmentation(let report, let sizes):
            disk.defragmentation.observe(nanoseconds: report.nanoseconds)
            disk.defragmentationPause.observe(nanoseconds: report.pauseNanoseconds)
            logger.info(
                "finished defragmentation",
                metadata: [
                    "current-db-size-bytes-diff": .stringConvertible(sizes.file.after - sizes.file.before),
                    "current-db-size-bytes": .stringConvertible(sizes.file.after),
                    "current-db-size-in-use-bytes-diff": .stringConvertible(sizes.inUse.after - sizes.inUse.before),
                    "current-db-size-in-use-bytes": .stringConvertible(sizes.inUse.after),
                    "took": .string("\(report.nanoseconds / 1_000_000)ms"),
                    "exchange-took": .string("\(report.pauseNanoseconds / 1_000)us"),
                    "longest-step-took": .string("\(report.longestStepNanoseconds / 1_000)us"),
                ])
        case .failedDefragmentation(let error):
            logger.error("failed to defragment", metadata: ["error": .string("\(error)")])
        default: break
        }
        disk.defragmentationsRunning.set(0)
    }

    private func logVersion(_ note: MemberNote) {
        let ids: Logger.Metadata = [
            "cluster-id": .string(Identity.text(running.status.clusterID)), "local-member-id": localID,
        ]
        switch note {
        case .clusterVersion(let version, let before):
            if let before {
                logger.info(
                    "updated cluster version",
                    metadata: ids.merging(["from": .string(before.series), "to": .string(version.series)]) { $1 })
            } else {
                logger.info(
                    "set initial cluster version",
                    metadata: ids.merging(["cluster-version": .string(version.series)]) { $1 })
            }
            // Programs that wait for a cluster's version look for this line.
            logger.info(
                "enabled capabilities for version", metadata: ["cluster-version": .string(version.series)])
        case .aboveMaximumVersion(let maximum):
            logger.warning(
                "the cluster version is above --max-cluster-version, which does not lower it",
                metadata: [
                    "advice": .string(
                        "run `etcdctl downgrade enable \(maximum.series)`; once all members have this setting and that version, run `etcdctl downgrade cancel`"
                    )
                ])
        case .downgrade(let target?):
            logger.warning(
                "cluster is downgrading to target version",
                metadata: [
                    "target-cluster-version": .string(target.series),
                    "current-server-version": .string(EtcdVersion.server),
                ])
        case .downgrade(nil): logger.info("the cluster is no longer downgrading", metadata: ids)
        case .readyToDowngrade(let target):
            logger.info(
                "The server is ready to downgrade",
                metadata: [
                    "target-version": .string(target.series), "server-version": .string(EtcdVersion.server),
                ])
        default: return
        }
    }

    // MARK: Members

    func logMembership(_ effects: [Cluster.Effect]) {
        for effect in effects {
            var fields: Logger.Metadata = [
                "cluster-id": .string(Identity.text(running.status.clusterID)), "local-member-id": localID,
            ]
            switch effect {
            case .added(let member):
                fields["added-peer-id"] = .string(Identity.text(member.id))
                fields["added-peer-peer-urls"] = .array(member.peerURLs.map { .string($0) })
                fields["added-peer-is-learner"] = .stringConvertible(member.isLearner)
                logger.info("added member", metadata: fields)
            case .updated(let member):
                fields["updated-remote-peer-id"] = .string(Identity.text(member.id))
                fields["updated-remote-peer-urls"] = .array(member.peerURLs.map { .string($0) })
                logger.info("updated member", metadata: fields)
            case .promoted(let member):
                fields["promoted-member-id"] = .string(Identity.text(member.id))
                logger.info("promote member", metadata: fields)
            case .removed(let id):
                fields["removed-remote-peer-id"] = .string(Identity.text(id))
                logger.info("removed member", metadata: fields)
            }
        }
    }

    /// Connects to added members and disconnects from removed ones.
    func followMembership(_ effects: [Cluster.Effect]) {
        for effect in effects {
            switch effect {
            case .added(let member), .updated(let member), .promoted(let member):
                if member.id != running.status.memberID { running.peers.setPeer(member.id, urls: member.peerURLs) }
            case .removed(let id):
                if id != running.status.memberID { running.peers.removePeer(id) }
            }
        }
    }

    /// Connects to the members that the cluster has now.
    func connectToMembers() {
        let cluster = core.applier.cluster
        running.peers.setRemoved(cluster.removed)
        followMembership(cluster.sortedMembers.map { .updated($0) })
    }
}
