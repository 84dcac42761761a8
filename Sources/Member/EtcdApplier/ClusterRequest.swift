import EtcdAPI
import EtcdInvariants
import EtcdMembership
import EtcdStoreV2
import EtcdWireFormat
import SwiftProtobuf

/// The requests by which members describe the cluster itself in the log.
///
/// Since 3.5 etcd has dedicated requests for this, on which members of 3.4 crash. Members of 3.4 read requests of the
/// v2 API instead, on which members of 3.7 crash.
package enum ClusterRequest {
    /// How an entry encodes such a request.
    package enum Form: Sendable {
        /// As a dedicated request.
        case own
        /// As a request of the v2 API.
        case storeV2
    }

    /// A member's name and client URLs.
    case attributes(memberID: UInt64, PublishedAttributes)
    /// The cluster's version.
    case version(ClusterVersion)
    /// The start or end of a downgrade. The attributes are those of the member that proposes it.
    case downgrade(DowngradeState, memberID: UInt64, PublishedAttributes)

    static let membersPath = "/0/members/"
    static let attributesSuffix = "/attributes"
    static let versionPath = "/0/version"

    /// The entry under `id` in `form`.
    package func entry(id: UInt64, as form: Form) -> [UInt8] {
        if form == .storeV2 { return storeV2Entry(id: id) }
        switch self {
        case .attributes(let memberID, let attributes):
            var request = Membershippb_ClusterMemberAttrSetRequest()
            request.memberID = memberID
            request.memberAttributes.name = attributes.name ?? ""
            request.memberAttributes.clientUrls = attributes.clientURLs ?? []
            return Self.entry(.clusterMemberAttrSet, request, id: id)
        case .version(let version):
            var request = Membershippb_ClusterVersionSetRequest()
            request.ver = version.description
            return Self.entry(.clusterVersionSet, request, id: id)
        case .downgrade(let state, _, _):
            var request = Membershippb_DowngradeInfoSetRequest()
            request.enabled = state.target != nil
            request.ver = state.target?.description ?? ""
            return Self.entry(.downgradeInfoSet, request, id: id)
        }
    }

    private static func entry(
        _ kind: RaftRequestView.Kind, _ request: some SwiftProtobuf.Message, id: UInt64
    ) -> [UInt8] {
        guard let bytes: [UInt8] = try? request.serializedBytes() else {
            invariantFailure("a request about the cluster does not encode")
        }
        let header = RaftRequestHeader(id: id)
        var writer = WireWriter()
        bytes.withUnsafeBytes { RaftRequestView.encode(kind, request: $0, header: header, into: &writer) }
        return writer.bytes
    }

    private func storeV2Entry(id: UInt64) -> [UInt8] {
        switch self {
        case .attributes(let memberID, let attributes):
            return Self.put(id: id, Self.attributesPath(memberID), MemberJSON.encode(attributes))
        case .version(let version):
            return Self.put(id: id, Self.versionPath, Array(version.description.utf8))
        case .downgrade(let state, let memberID, let attributes):
            // The v2 API has no such request. This one repeats what the member has published and adds a field. Every
            // etcd from 3.4 on reads it and ignores the field.
            var value = MemberJSON.encode(attributes)
            value.removeLast()
            if value.count > 1 { value.append(UInt8(ascii: ",")) }
            value += Array("\"downgrade\":".utf8) + state.encoded + [UInt8(ascii: "}")]
            return Self.put(id: id, Self.attributesPath(memberID), value)
        }
    }

    /// The member whose attributes a v2 request to `path` sets, or nil when it sets none.
    static func publishingMember(_ path: String) -> UInt64? {
        guard path.hasPrefix(membersPath), path.hasSuffix(attributesSuffix),
            path.utf8.count > membersPath.utf8.count + attributesSuffix.utf8.count
        else { return nil }
        return UInt64(path.dropFirst(membersPath.count).dropLast(attributesSuffix.count), radix: 16)
    }

    private static func attributesPath(_ memberID: UInt64) -> String {
        "\(membersPath)\(Identity.text(memberID))\(attributesSuffix)"
    }

    private static func put(id: UInt64, _ path: String, _ value: [UInt8]) -> [UInt8] {
        var request = StoreV2Request(.put, path: Array(path.utf8))
        request.id = id
        request.value = value
        return request.encoded
    }
}
