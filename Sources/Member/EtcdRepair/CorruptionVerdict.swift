import EtcdMVCC

/// What a member reported about its data.
package struct MemberHash: Equatable, Sendable {
    package var memberID: UInt64
    package var hash: UInt32
    /// The compacted revision that the hash started from.
    package var compactRevision: Int64
    /// The member's revision when it was asked.
    package var currentRevision: Int64

    /// A member's response.
    package init(memberID: UInt64, hash: UInt32, compactRevision: Int64, currentRevision: Int64) {
        self.memberID = memberID
        self.hash = hash
        self.compactRevision = compactRevision
        self.currentRevision = currentRevision
    }
}

/// Finds damaged data by the hashes of several members. Two hashes are comparable only if they start from the same
/// compacted revision.
package enum CorruptionVerdict {
    /// The members whose data differs from `own`, hashed at the same revision. A member checks this before it serves.
    package static func differing(from own: RevisionHash, _ peers: [MemberHash]) -> [UInt64] {
        peers.filter { $0.compactRevision == own.compactRevision && !own.matches($0.hash) }.map(\.memberID)
    }

    /// The member whose data must be wrong; nil if there is none. Before this, the leader hashed its data (`before`),
    /// asked its peers for their hashes at the same revision, confirmed that it still leads, and hashed again
    /// (`after`).
    package static func wrongMember(
        leader: UInt64, before: RevisionHash, after: RevisionHash, _ peers: [MemberHash]
    ) -> UInt64? {
        if before.revision == after.revision && before.compactRevision == after.compactRevision
            && !before.matches(after.hash)
        {
            return leader
        }
        let wrong = peers.first { peer in
            // No member can be ahead of what the leader has applied after it confirmed that it leads.
            peer.currentRevision > after.currentRevision || peer.compactRevision > after.compactRevision
                || (peer.compactRevision == before.compactRevision && !before.matches(peer.hash))
        }
        return wrong?.memberID
    }

    /// The result of comparing the hashes of one compaction.
    package enum Compaction: Equatable, Sendable {
        /// All members have the leader's hash.
        case equal
        /// The members that could be compared have the leader's hash; the others may differ.
        case incomplete
        /// These members differ from the majority.
        case corrupt([UInt64])
        /// The hashes differ, and no majority shows which one is right.
        case undecided
    }

    /// Compares the leader's hash of a compaction with those of all `peers`; nil is a member that gave no hash.
    package static func compaction(
        leader: UInt64, _ own: RevisionHash, peers: [MemberHash?]
    ) -> Compaction {
        var members: [UInt32: [UInt64]] = [own.hash: [leader]]
        let comparable = peers.compactMap { $0 }.filter { $0.compactRevision == own.compactRevision }
        for peer in comparable {
            members[own.matches(peer.hash) ? own.hash : peer.hash, default: []].append(peer.memberID)
        }
        if members.count == 1 { return comparable.count == peers.count ? .equal : .incomplete }
        let quorum = HashPoll.majority(of: peers.count + 1)
        guard let right = members.first(where: { $0.value.count >= quorum })?.key else { return .undecided }
        return .corrupt(members.filter { $0.key != right }.flatMap(\.value).sorted())
    }
}
