import EtcdBackend
import EtcdBudget
import EtcdRaftMessages
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// Three members whose messages are carried by hand, in one thread.
struct Trio {
    var members: [SimulatedMember] = []
    /// Members whose messages are lost in both directions.
    var cut: Set<UInt64> = []
    /// Pairs of members between which messages are lost.
    var cutLinks: Set<Set<UInt64>> = []
    /// Whether snapshots are carried; else they stay in the members' hands.
    var carriesSnapshots = true
    private let record = Record()
    /// The snapshots that were carried, by receiver.
    var carried: [UInt64: Int] { record.carried }

    private final class Record {
        var carried: [UInt64: Int] = [:]
    }

    init(
        seed: UInt64, names: [String] = ["a", "b", "c"], arguments: [String] = [],
        thresholds: MemberThresholds = MemberThresholds(), rules: LoadRules = LoadRules()
    ) throws {
        let cluster = names.enumerated().map { "\($1)=http://127.0.0.1:\($0 + 1)" }.joined(separator: ",")
        for (index, name) in names.enumerated() {
            members.append(
                try SimulatedMember(
                    name: name, cluster: cluster, seed: seed + UInt64(index), arguments: arguments,
                    thresholds: thresholds, rules: rules))
        }
        try settle()
    }

    var leader: SimulatedMember? {
        members.first { $0.consensus.isLeader && !cut.contains($0.core.settings.memberID) }
    }

    /// A member that does not lead.
    var follower: SimulatedMember? { members.first { !$0.consensus.isLeader } }

    /// Lets all go on until no message is under way.
    func settle() throws {
        var delivered = true
        while delivered {
            delivered = false
            for member in members where !cut.contains(member.core.settings.memberID) { try member.settle() }
            for member in members {
                let messages = member.messages
                member.messages = []
                guard !cut.contains(member.core.settings.memberID) else { continue }
                for message in messages
                where !cut.contains(message.to) && !cutLinks.contains([message.from, message.to]) {
                    let receiver = members.first { $0.core.settings.memberID == message.to }
                    receiver?.step(message)
                    delivered = true
                }
                if carryNotices(of: member) { delivered = true }
                if carriesSnapshots, try carrySnapshots(of: member) { delivered = true }
            }
        }
    }

    /// Tells the leader if `member` has said that it is unfit to lead.
    private func carryNotices(of member: SimulatedMember) -> Bool {
        var hasCarried = false
        member.raftErrands.removeAll { errand in
            guard case .ask(let leader, .unfit(let notice), _) = errand.work else { return false }
            if !cut.contains(leader.id) {
                members.first { $0.core.settings.memberID == leader.id }?.take(.request(.noteUnfit(notice)))
            }
            member.take(.errandDone(ticket: errand.ticket, .failed))
            hasCarried = true
            return true
        }
        return hasCarried
    }

    /// Takes the snapshots that `member` sends to their receivers, and reports their fate.
    private func carrySnapshots(of member: SimulatedMember) throws -> Bool {
        let snapshots = member.snapshots
        member.snapshots = []
        for (message, database) in snapshots {
            let receiver = members.first { $0.core.settings.memberID == message.to }
            if let receiver, !cut.contains(message.to) {
                try receiver.receiveSnapshot(message, database)
                record.carried[message.to, default: 0] += 1
                member.core.reportSnapshot(to: message.to, succeeded: true)
            } else {
                member.core.reportSnapshot(to: message.to, succeeded: false)
            }
        }
        return !snapshots.isEmpty
    }

    func tick() throws {
        for member in members where !cut.contains(member.core.settings.memberID) { member.tick() }
        try settle()
    }

    /// Ticks until there is a leader, at most `limit` times.
    func elect(limit: Int = 200) throws -> SimulatedMember {
        for _ in 0..<limit {
            if let leader { return leader }
            try tick()
        }
        return try #require(leader, "nobody was elected")
    }
}
