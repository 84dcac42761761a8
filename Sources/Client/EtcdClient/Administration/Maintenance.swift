internal import EtcdMessages
internal import EtcdWireFormat

extension Etcd {
    /// The upkeep of single members.
    public var maintenance: Maintenance { Maintenance(etcd: self) }
}

extension Etcd {
    /// Something that keeps a member from working as it should, until it is taken back.
    public struct Alarm: Hashable, Sendable {
        /// The kinds of alarms.
        public enum Kind: Int, Sendable {
            /// The store is at its quota.
            case noSpace = 1
            /// The member's data differs from the others'.
            case corrupt = 2
        }

        public var member: Member.ID
        public var kind: Kind

        public init(_ kind: Kind, of member: Member.ID) {
            self.member = member
            self.kind = kind
        }
    }
}

extension Etcd {
    /// A checksum over all keys and their history, by which members can be compared.
    public struct StoreHash: Hashable, Sendable {
        public internal(set) var hash: UInt32 = 0
        /// The revision up to which it goes.
        public internal(set) var revision = 0
        /// The revision below which everything had been compacted. Only hashes with the same one can be compared.
        public internal(set) var compactRevision = 0
    }
}

extension Etcd {
    /// Looks after members: ``Etcd/maintenance``. Where an endpoint is asked for, the call goes to that member alone.
    public struct Maintenance: Sendable {
        let etcd: Etcd

        /// A client of one member. It lives as long as its call.
        private func member(at endpoint: Endpoint) throws -> Etcd {
            var configuration = etcd.engine.configuration
            configuration.endpoints = [endpoint]
            configuration.synchronizationInterval = nil
            return try Etcd(configuration)
        }

        /// How the member at `endpoint` is.
        public func status(of endpoint: Endpoint) async throws -> MemberStatus {
            try await member(at: endpoint).call(.status, isRepeatable: true).read(MemberStatus.init(decoding:))
        }

        /// Gives free space in the database of the member at `endpoint` back to the system. The member may serve nothing meanwhile.
        public func defragment(_ endpoint: Endpoint) async throws {
            _ = try await member(at: endpoint).call(.defragment, timeout: .some(nil))
        }

        /// The checksum of the store of the member at `endpoint`, up to `revision` or the newest.
        public func hash(of endpoint: Endpoint, at revision: Int? = nil) async throws -> StoreHash {
            // It reads the whole store.
            let reply = try await member(at: endpoint).call(.hashKV, isRepeatable: true, timeout: .some(nil)) {
                $0.int64(1, Int64(revision ?? 0))
            }
            return try reply.read { bytes throws(WireError) in
                var result = StoreHash()
                var reader = WireReader(bytes)
                while let tag = try reader.next() {
                    switch tag.field {
                    case 1: result.revision = try ResponseHeader(decoding: try reader.bytes(tag)).revision
                    case 2: result.hash = UInt32(truncatingIfNeeded: try reader.varint(tag))
                    case 3: result.compactRevision = Int(try reader.int64(tag))
                    // From etcd 3.6 on.
                    case 4: result.revision = Int(try reader.int64(tag))
                    default: try reader.skip(tag)
                    }
                }
                return result
            }
        }

        /// Lets another member lead. `endpoint` must be the present leader's.
        public func moveLeader(from endpoint: Endpoint, to member: Member.ID) async throws {
            _ = try await self.member(at: endpoint).call(.moveLeader, isRepeatable: true) { $0.varint(1, member) }
        }

        /// The steps of taking a cluster back to an earlier version.
        public enum DowngradeStep: Int, Sendable {
            /// Says whether it is possible.
            case validate = 0
            /// Begins it: from then on, members of the earlier version can take the places of the present ones.
            case enable = 1
            /// Ends it.
            case cancel = 2
        }

        /// Takes a step of a downgrade to `version`, such as `3.5.0`. Returns the version that the cluster has now.
        @discardableResult
        public func downgrade(_ step: DowngradeStep, to version: String = "") async throws -> String {
            let reply = try await etcd.call(.downgrade) {
                $0.varint(1, UInt64(step.rawValue))
                $0.string(2, version)
            }
            return try reply.read { bytes throws(WireError) in
                var version = ""
                var reader = WireReader(bytes)
                while let tag = try reader.next() {
                    if tag.field == 2 { version = try reader.string(tag) } else { try reader.skip(tag) }
                }
                return version
            }
        }

        // MARK: Alarms

        /// All alarms that are raised.
        public func alarms() async throws -> [Alarm] { try await alarms(action: 0) }

        /// Takes an alarm back, once its cause is mended.
        public func disarm(_ alarm: Alarm) async throws { _ = try await alarms(action: 2, alarm) }

        private func alarms(action: UInt64, _ alarm: Alarm? = nil) async throws -> [Alarm] {
            let reply = try await etcd.call(.alarm, isRepeatable: true) {
                $0.varint(1, action)
                $0.varint(2, alarm?.member ?? 0)
                $0.varint(3, UInt64(alarm?.kind.rawValue ?? 0))
            }
            return try reply.read { bytes throws(WireError) in
                var alarms: [Alarm] = []
                var reader = WireReader(bytes)
                while let tag = try reader.next() {
                    guard tag.field == 2 else {
                        try reader.skip(tag)
                        continue
                    }
                    var (member, kind): (UInt64, UInt64) = (0, 0)
                    var alarm = WireReader(try reader.bytes(tag))
                    while let tag = try alarm.next() {
                        switch tag.field {
                        case 1: member = try alarm.varint(tag)
                        case 2: kind = try alarm.varint(tag)
                        default: try alarm.skip(tag)
                        }
                    }
                    if let kind = Alarm.Kind(rawValue: Int(truncatingIfNeeded: kind)) {
                        alarms.append(Alarm(kind, of: member))
                    }
                }
                return alarms
            }
        }
    }
}
