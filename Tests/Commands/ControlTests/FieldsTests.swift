import Testing

@testable import EtcdJSONMapping
@testable import etcdctl

@Suite struct FieldsTests {
    private static func numbers<Field: MessageField>(_ type: Field.Type) -> [String: Int] {
        Dictionary(uniqueKeysWithValues: Field.allCases.map { ("\($0)".lowercased(), $0.rawValue) })
    }

    @Test func namesAndNumbersAreThoseOfEtcdsDefinitions() throws {
        let types: [any MessageField.Type] = [
            Fields.RangeResponse.self, Fields.RangeStreamResponse.self,
            Fields.PutResponse.self, Fields.DeleteRangeResponse.self,
            Fields.TxnResponse.self, Fields.ResponseOp.self,
            Fields.Event.self, Fields.WatchResponse.self,
            Fields.LeaseGrantRequest.self, Fields.LeaseGrantResponse.self,
            Fields.LeaseRevokeRequest.self, Fields.LeaseKeepAliveRequest.self,
            Fields.LeaseKeepAliveResponse.self, Fields.LeaseTimeToLiveRequest.self,
            Fields.LeaseTimeToLiveResponse.self, Fields.LeaseLeasesResponse.self,
            Fields.LeaseStatus.self, Fields.Member.self,
            Fields.MemberAddRequest.self, Fields.MemberAddResponse.self,
            Fields.MemberRemoveRequest.self, Fields.MemberUpdateRequest.self,
            Fields.MemberPromoteRequest.self, Fields.MemberListRequest.self,
            Fields.MemberListResponse.self, Fields.AlarmRequest.self,
            Fields.AlarmResponse.self, Fields.AlarmMember.self,
            Fields.MoveLeaderRequest.self, Fields.DowngradeRequest.self,
            Fields.DowngradeResponse.self, Fields.DowngradeInfo.self,
            Fields.HashKVRequest.self, Fields.HashKVResponse.self,
            Fields.StatusResponse.self, Fields.AuthStatusResponse.self,
            Fields.UserAddOptions.self, Fields.AuthUserAddRequest.self,
            Fields.AuthUserGetRequest.self, Fields.AuthUserGetResponse.self,
            Fields.AuthUserDeleteRequest.self, Fields.AuthUserListResponse.self,
            Fields.AuthUserChangePasswordRequest.self, Fields.AuthUserGrantRoleRequest.self,
            Fields.AuthUserRevokeRoleRequest.self, Fields.AuthRoleAddRequest.self,
            Fields.AuthRoleDeleteRequest.self, Fields.AuthRoleGetRequest.self,
            Fields.AuthRoleGetResponse.self, Fields.AuthRoleListResponse.self,
            Fields.AuthRoleGrantPermissionRequest.self, Fields.AuthRoleRevokePermissionRequest.self,
            Fields.Permission.self,
        ]
        for type in types {
            let message = try #require(Schema.etcd.messages.first { $0.name.hasSuffix(".\(type)") })
            let defined = Dictionary(
                uniqueKeysWithValues: message.fields.map { ($0.camelName.lowercased(), $0.number) })
            #expect(Self.numbers(type) == defined, "\(type)")
        }
    }
}
