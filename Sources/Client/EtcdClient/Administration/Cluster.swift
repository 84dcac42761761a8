internal import EtcdMessages
internal import EtcdWireFormat

extension Etcd {
    /// Manages the cluster's membership.
    public var cluster: Cluster { Cluster(etcd: self) }
}

extension Etcd {
    /// A member of the cluster.
    public struct Member: Hashable, Sendable, Identifiable {
        /// The member's ID, which etcd's tools print in hexadecimal.
        public internal(set) var id: UInt64 = 0
        /// The name; empty until the member has started.
        public internal(set) var name = ""
        /// The URLs at which other members reach it.
        public internal(set) var peerURLs: [String] = []
        /// The URLs at which clients reach it; empty until it has started.
        public internal(set) var clientURLs: [String] = []
        /// Whether it is a learner, which does not vote.
        public internal(set) var isLearner = false

        init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: id = try reader.varint(tag)
                case 2: name = try reader.string(tag)
                case 3: peerURLs.append(try reader.string(tag))
                case 4: clientURLs.append(try reader.string(tag))
                case 5: isLearner = try reader.bool(tag)
                default: try reader.skip(tag)
                }
            }
        }
    }
}

extension Etcd {
    /// Lists and changes the cluster's members: ``Etcd/cluster``.
    public struct Cluster: Sendable {
        let etcd: Etcd

        /// All members. Without `linearizable`, it is one member's view, which needs no quorum.
        public func members(linearizable: Bool = true) async throws -> [Member] {
            let reply = try await etcd.call(.memberList, isRepeatable: true) { $0.bool(1, linearizable) }
            return try MemberList(decoding: reply).members
        }

        /// Adds a member with `peerURLs`. Start that member next.
        @discardableResult
        public func add(peerURLs: [String], isLearner: Bool = false) async throws -> Member {
            let reply = try await etcd.call(.memberAdd) {
                for url in peerURLs { $0.alwaysBytes(1, Array(url.utf8)) }
                $0.bool(2, isLearner)
            }
            guard let member = try MemberList(decoding: reply).added else {
                throw EtcdError(.internal, "the response contains no member")
            }
            return member
        }

        /// Removes a member, which then shuts down.
        public func remove(_ id: Member.ID) async throws { _ = try await etcd.call(.memberRemove) { $0.varint(1, id) } }

        /// Changes a member's peer URLs.
        public func update(_ id: Member.ID, peerURLs: [String]) async throws {
            _ = try await etcd.call(.memberUpdate) {
                $0.varint(1, id)
                for url in peerURLs { $0.alwaysBytes(2, Array(url.utf8)) }
            }
        }

        /// Promotes a learner to a voting member.
        public func promote(_ id: Member.ID) async throws {
            _ = try await etcd.call(.memberPromote) { $0.varint(1, id) }
        }
    }
}

/// The members in a response of the Cluster service.
struct MemberList {
    private(set) var added: Member?
    private(set) var members: [Member] = []

    init(decoding reply: [UInt8]) throws {
        (added, members) = try reply.read { bytes throws(WireError) in
            var added: Member?
            var members: [Member] = []
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                // In a `MemberAdd` response, the new member comes before the list; otherwise the list is the second
                // field.
                case 2: members.append(try Member(decoding: try reader.bytes(tag)))
                case 3:
                    if added == nil { added = members.popLast() }
                    members.append(try Member(decoding: try reader.bytes(tag)))
                default: try reader.skip(tag)
                }
            }
            return (added, members)
        }
    }
}

extension WireReader {
    /// The value of a `string` field.
    mutating func string(_ tag: WireTag) throws(WireError) -> String {
        String(decoding: try bytes(tag), as: UTF8.self)
    }
}
