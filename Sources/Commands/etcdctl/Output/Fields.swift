/// A field of one of etcd's messages.
protocol MessageField: CaseIterable, Sendable {
    /// Its number on the wire.
    var rawValue: Int { get }
}

/// The fields that commands write and read, under the names of etcd's definitions.
///
/// Commands print responses as the member sent them, which the client's values do not keep. `Schema` has these names,
/// too, but would have to be parsed at every start; `FieldsTests` compares the two.
enum Fields {
    // MARK: Keys

    enum RangeResponse: Int, MessageField { case header = 1, kvs, more, count }
    enum RangeStreamResponse: Int, MessageField { case rangeResponse = 1 }
    enum PutResponse: Int, MessageField { case header = 1, prevKV }
    enum DeleteRangeResponse: Int, MessageField { case header = 1, deleted, prevKVs }
    enum TxnResponse: Int, MessageField { case header = 1, succeeded, responses }
    enum ResponseOp: Int, MessageField { case responseRange = 1, responsePut, responseDeleteRange, responseTxn }
    enum Event: Int, MessageField { case type = 1, kv, prevKV }
    enum WatchResponse: Int, MessageField {
        case header = 1, watchID, created, canceled, compactRevision, cancelReason, fragment, events = 11
    }

    // MARK: Leases

    enum LeaseGrantRequest: Int, MessageField { case ttl = 1, id }
    enum LeaseGrantResponse: Int, MessageField { case header = 1, id, ttl, error }
    enum LeaseRevokeRequest: Int, MessageField { case id = 1 }
    enum LeaseKeepAliveRequest: Int, MessageField { case id = 1 }
    enum LeaseKeepAliveResponse: Int, MessageField { case header = 1, id, ttl }
    enum LeaseTimeToLiveRequest: Int, MessageField { case id = 1, keys }
    enum LeaseTimeToLiveResponse: Int, MessageField { case header = 1, id, ttl, grantedTTL, keys }
    enum LeaseLeasesResponse: Int, MessageField { case header = 1, leases }
    enum LeaseStatus: Int, MessageField { case id = 1 }

    // MARK: Members

    enum Member: Int, MessageField { case id = 1, name, peerURLs, clientURLs, isLearner }
    enum MemberAddRequest: Int, MessageField { case peerURLs = 1, isLearner }
    enum MemberAddResponse: Int, MessageField { case header = 1, member, members }
    enum MemberRemoveRequest: Int, MessageField { case id = 1 }
    enum MemberUpdateRequest: Int, MessageField { case id = 1, peerURLs }
    enum MemberPromoteRequest: Int, MessageField { case id = 1 }
    enum MemberListRequest: Int, MessageField { case linearizable = 1 }
    enum MemberListResponse: Int, MessageField { case header = 1, members }

    // MARK: Maintenance

    enum AlarmRequest: Int, MessageField { case action = 1, memberID, alarm }
    enum AlarmResponse: Int, MessageField { case header = 1, alarms }
    enum AlarmMember: Int, MessageField { case memberID = 1, alarm }
    enum MoveLeaderRequest: Int, MessageField { case targetID = 1 }
    enum DowngradeRequest: Int, MessageField { case action = 1, version }
    enum DowngradeResponse: Int, MessageField { case header = 1, version }
    enum DowngradeInfo: Int, MessageField { case enabled = 1, targetVersion }
    enum HashKVRequest: Int, MessageField { case revision = 1 }
    enum HashKVResponse: Int, MessageField { case header = 1, hash, compactRevision, hashRevision }
    enum StatusResponse: Int, MessageField {
        case header = 1, version, dbSize, leader, raftIndex, raftTerm, raftAppliedIndex, errors, dbSizeInUse, isLearner,
            storageVersion, dbSizeQuota, downgradeInfo
    }

    // MARK: Users and roles

    enum AuthStatusResponse: Int, MessageField { case header = 1, enabled, authRevision }
    enum UserAddOptions: Int, MessageField { case noPassword = 1 }
    enum AuthUserAddRequest: Int, MessageField { case name = 1, password, options, hashedPassword }
    enum AuthUserGetRequest: Int, MessageField { case name = 1 }
    enum AuthUserGetResponse: Int, MessageField { case header = 1, roles }
    enum AuthUserDeleteRequest: Int, MessageField { case name = 1 }
    enum AuthUserListResponse: Int, MessageField { case header = 1, users }
    enum AuthUserChangePasswordRequest: Int, MessageField { case name = 1, password, hashedPassword }
    enum AuthUserGrantRoleRequest: Int, MessageField { case user = 1, role }
    enum AuthUserRevokeRoleRequest: Int, MessageField { case name = 1, role }
    enum AuthRoleAddRequest: Int, MessageField { case name = 1 }
    enum AuthRoleDeleteRequest: Int, MessageField { case role = 1 }
    enum AuthRoleGetRequest: Int, MessageField { case role = 1 }
    enum AuthRoleGetResponse: Int, MessageField { case header = 1, perm }
    enum AuthRoleListResponse: Int, MessageField { case header = 1, roles }
    enum AuthRoleGrantPermissionRequest: Int, MessageField { case name = 1, perm }
    enum AuthRoleRevokePermissionRequest: Int, MessageField { case role = 1, key, rangeEnd }
    enum Permission: Int, MessageField { case permType = 1, key, rangeEnd }
}

/// `AlarmType` of etcd's definitions.
enum AlarmKind: UInt64 {
    case none, nospace, corrupt

    var name: String {
        switch self {
        case .none: "NONE"
        case .nospace: "NOSPACE"
        case .corrupt: "CORRUPT"
        }
    }
}

enum AlarmAction: UInt64 { case get, activate, deactivate }
enum DowngradeAction: UInt64 { case validate, enable, cancel }

/// A permission's type.
enum PermissionKind: UInt64, CaseIterable {
    case read, write, readWrite

    var name: String {
        switch self {
        case .read: "READ"
        case .write: "WRITE"
        case .readWrite: "READWRITE"
        }
    }
}
