internal import EtcdMessages
internal import EtcdWireFormat

extension Etcd {
    /// Maintenance operations: status, defragmentation, snapshots and alarms.
    public var maintenance: Maintenance { Maintenance(etcd: self) }
}

extension Etcd {
    /// A condition that restricts the cluster until it is disarmed.
    public struct Alarm: Hashable, Sendable {
        /// The kinds of alarms.
        public enum Kind: Int, Sendable {
            /// The database has reached its quota.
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
    /// A hash of all keys and their history, for comparing members.
    public struct StoreHash: Hashable, Sendable {
        public internal(set) var hash: UInt32 = 0
        /// The highest revision that it covers.
        public internal(set) var revision = 0
        /// The compact revision. Hashes are comparable only if it is the same.
        public internal(set) var compactRevision = 0
    }
}

extension Etcd {
    /// Maintenance operations: ``Etcd/maintenance``. A method that takes an endpoint calls only that member.
    public struct Maintenance: Sendable {
        let etcd: Etcd

        /// A client for one member, which lives as long as its call.
        private func member(at endpoint: Endpoint) throws -> Etcd {
            var configuration = etcd.engine.configuration
            configuration.endpoints = [endpoint]
            configuration.synchronizationInterval = nil
            let member = try Etcd(configuration)
            return etcd.limit.map(member.timingOut) ?? member
        }

        /// The status of the member at `endpoint`.
        public func status(of endpoint: Endpoint) async throws -> MemberStatus {
            try await member(at: endpoint).call(.status, isRepeatable: true).read(MemberStatus.init(decoding:))
        }

        /// The etcd version of the member at each configured endpoint; nil if it tells that only the root role.
        package func versions() async throws -> [String?] {
            var versions: [String?] = []
            for endpoint in etcd.engine.configuration.endpoints {
                do {
                    versions.append(try await status(of: endpoint).version)
                } catch EtcdError.permissionDenied {
                    versions.append(nil)
                }
            }
            return versions
        }

        /// Defragments the database of the member at `endpoint`, returning free space to the file system. The member
        /// may be unavailable meanwhile.
        public func defragment(_ endpoint: Endpoint) async throws {
            _ = try await member(at: endpoint).call(.defragment, timeout: .some(nil))
        }

        /// The store hash of the member at `endpoint`, up to `revision` or the latest.
        public func hash(of endpoint: Endpoint, at revision: Int? = nil) async throws -> StoreHash {
            // No timeout: it reads the whole store.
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

        /// Transfers leadership to `member`. `endpoint` must be the current leader's.
        public func moveLeader(from endpoint: Endpoint, to member: Member.ID) async throws {
            _ = try await self.member(at: endpoint).call(.moveLeader, isRepeatable: true) { $0.varint(1, member) }
        }

        /// The steps of a cluster downgrade.
        public enum DowngradeStep: Int, Sendable {
            /// Checks whether the downgrade is possible.
            case validate = 0
            /// Starts the downgrade: members can then be replaced by those of the earlier version.
            case enable = 1
            /// Cancels the downgrade.
            case cancel = 2
        }

        /// Performs a step of a downgrade to `version`, such as `3.5.0`. Returns the current cluster version.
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

        /// All active alarms.
        public func alarms() async throws -> [Alarm] { try await alarms(action: 0) }

        /// Disarms an alarm. Fix its cause first.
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
