import EtcdDataDirectory
import EtcdLineage

/// What a member tells `doctor` about its store, also while it serves no clients. It names no key.
package struct Standing: Codable, Equatable, Sendable {
    package static let path = "/swift-etcd/v1/standing"

    package enum State: String, Codable, Sendable {
        case serving
        /// It has not applied an entry of this run yet, so only its peer port answers.
        case starting
        /// It differs from its opponents, and no majority shows which is right.
        case disputed
        /// It waits for a store, or for the members that can give one.
        case repairing
        /// It waits for a person.
        case undecided
    }

    package var state: State
    /// Ids are in hexadecimal.
    package var member: String
    package var cluster: String
    package var dataDirectory: String
    /// Nil if the WAL is in its usual place.
    package var walDirectory: String?
    package var opponents: [String] = []
    /// The index of the last entry that it had acknowledged and has lost, until it has that again.
    package var lostThrough: UInt64?
    /// Why it does not use its store.
    package var damage: DatabaseDamage.Kind?
    /// How the leader's store relates to its own, if it is undecided, or disputed by a leader that it does not know.
    package var relation: Lineage.Relation?
    /// Nil if the store could not be opened.
    package var contents: StoreContents?
    /// The newest ``FoundDatabase``, if it does not use its store.
    package var foundFile: String?
    /// When `db` was last written, in seconds since 1970.
    package var writtenAt: Int64?

    package init(_ state: State, member: String, cluster: String, dataDirectory: String) {
        self.state = state
        self.member = member
        self.cluster = cluster
        self.dataDirectory = dataDirectory
    }
}
