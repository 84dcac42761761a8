import EtcdClient
import EtcdInspection
import EtcdMessages
import EtcdWireFormat

/// A lease with its first keys.
struct PageLease: Encodable {
    let id: PageLeaseID
    private(set) var remaining: Int64 = 0
    private(set) var granted: Int64 = 0
    /// Nil if the user may not see all its keys.
    private(set) var count: Int?
    private(set) var keys: [PageEntry] = []

    /// Nil if the lease is gone. A lease can have a million keys, so those beyond `listing` are only counted.
    /// - Parameter readable: etcd 3.4 names a lease's keys to every user, so they are checked here.
    init?(_ lease: Etcd.LeaseID, listing: Int, readable: [Etcd.KeyRange] = [.all], _ etcd: Etcd) async throws {
        func ask(keys: Bool) async throws -> [UInt8] {
            try await etcd.call(.leaseTimeToLive, isRepeatable: true) {
                $0.int64(Fields.LeaseTimeToLiveRequest.id, lease.rawValue)
                $0.bool(Fields.LeaseTimeToLiveRequest.keys, keys)
            }
        }
        id = PageLeaseID(lease)
        let response: [UInt8]
        do {
            (response, count) = (try await ask(keys: true), 0)
        } catch EtcdClient.EtcdError.permissionDenied {
            response = try await ask(keys: false)
        }
        try response.withUnsafeBytes { try read($0, listing: listing, readable: readable) }
        if granted == 0 { return nil }
    }

    private mutating func read(_ response: UnsafeRawBufferPointer, listing: Int, readable: [Etcd.KeyRange]) throws {
        let readsAll = readable == [.all]
        var reader = WireReader(response)
        while let tag = try reader.next() {
            switch Fields.LeaseTimeToLiveResponse(rawValue: tag.field) {
            case .ttl: remaining = max(0, try reader.int64(tag))
            case .grantedTTL: granted = try reader.int64(tag)
            case .keys:
                let key = try reader.bytes(tag)
                if !readsAll, !readable.contains(where: { $0.contains(Etcd.Bytes(Array(key))) }) {
                    (count, keys) = (nil, [])
                }
                count? += 1
                if count != nil, keys.count < listing { keys.append(PageEntry(Array(key))) }
            default: try reader.skip(tag)
            }
        }
        keys.sort { $0.key.array.lexicographicallyPrecedes($1.key.array) }
    }
}

extension ConsoleCalls {
    /// Each lease of a page costs a request.
    private static let leasesInPage = 25
    /// More than anybody scrolls through.
    private static let keysOfLease = 1_000

    struct LeasesRequest: Decodable { var offset: UInt32 }

    struct Leases: Encodable {
        var total: Int
        var pageSize = leasesInPage
        var leases: [PageLease] = []
    }

    func leases(_ request: LeasesRequest) async throws -> Leases {
        let all = try await etcd.leases().sorted { $0.rawValue < $1.rawValue }
        var page = Leases(total: all.count)
        let readable = try await readableKeys()
        for id in all.dropFirst(Int(request.offset)).prefix(page.pageSize) {
            if let lease = try await PageLease(id, listing: 0, readable: readable, etcd) { page.leases.append(lease) }
        }
        return page
    }

    struct LeaseRequest: Decodable { var id: PageLeaseID }
    struct FoundLease: Encodable { var lease: PageLease? }

    func lease(_ request: LeaseRequest) async throws -> FoundLease {
        FoundLease(lease: try await PageLease(request.id.id, listing: Self.keysOfLease, readable: readableKeys(), etcd))
    }

    private func readableKeys() async throws -> [Etcd.KeyRange] {
        do { return try await inspector.readable(.all) } catch EtcdClient.EtcdError.permissionDenied { return [] }
    }
}
