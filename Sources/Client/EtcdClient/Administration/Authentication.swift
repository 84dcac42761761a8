internal import EtcdMessages
internal import EtcdWireFormat

extension Etcd {
    /// Manages users, roles and permissions.
    public var authentication: Authentication { Authentication(etcd: self) }
}

extension Etcd {
    /// A role's access to a key or range.
    public struct Permission: Hashable, Sendable {
        /// The kinds of access.
        public enum Access: Int, Sendable {
            case read = 0
            case write = 1
            case readAndWrite = 2
        }

        public var access: Access
        public var keys: KeyRange

        /// Access to `keys`.
        public init(_ access: Access, to keys: KeyRange) {
            self.access = access
            self.keys = keys
        }

        init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
            var kind: UInt64 = 0
            var (start, end): ([UInt8], [UInt8]) = ([], [])
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: kind = try reader.varint(tag)
                case 2: start = try reader.byteArray(tag)
                case 3: end = try reader.byteArray(tag)
                default: try reader.skip(tag)
                }
            }
            access = Access(rawValue: Int(truncatingIfNeeded: kind)) ?? .read
            keys = KeyRange(wireStart: start, end: end)
        }

        var encoded: [UInt8] {
            var writer = WireWriter()
            writer.varint(1, UInt64(access.rawValue))
            writer.bytes(2, keys.start.array)
            writer.bytes(3, keys.end.array)
            return writer.bytes
        }
    }
}

extension Etcd {
    /// Manages users and roles: ``Etcd/authentication``. Permissions use full keys: a namespace does not apply to them.
    public struct Authentication: Sendable {
        let etcd: Etcd

        // MARK: Enabling and disabling

        /// Enables authentication. The user `root` must exist and have the role `root`.
        public func enable() async throws { _ = try await etcd.call(.authEnable) }

        /// Disables authentication, so that every client may do everything.
        public func disable() async throws { _ = try await etcd.call(.authDisable) }

        /// Whether authentication is enabled.
        public func isEnabled() async throws -> Bool {
            try await etcd.call(.authStatus, isRepeatable: true).read { bytes throws(WireError) in
                var isEnabled = false
                var reader = WireReader(bytes)
                while let tag = try reader.next() {
                    if tag.field == 2 { isEnabled = try reader.bool(tag) } else { try reader.skip(tag) }
                }
                return isEnabled
            }
        }

        // MARK: Users

        /// Adds a user. Without a password, the user can authenticate only by a client certificate with this Common
        /// Name.
        public func addUser(_ name: String, password: String?) async throws {
            _ = try await etcd.call(.userAdd) {
                $0.string(1, name)
                $0.string(2, password ?? "")
                if password == nil { $0.alwaysBytes(3, [8, 1]) }
            }
        }

        /// Removes a user.
        public func deleteUser(_ name: String) async throws { try await send(.userDelete, name) }

        /// Changes a user's password.
        public func changePassword(of name: String, to password: String) async throws {
            try await send(.userChangePassword, name, password)
        }

        /// The names of all users.
        public func users() async throws -> [String] { try await names(.userList) }

        /// The roles of a user.
        public func roles(ofUser name: String) async throws -> [String] { try await names(.userGet, name) }

        /// Grants a role to a user.
        public func grant(role: String, toUser name: String) async throws { try await send(.userGrantRole, name, role) }

        /// Revokes a role from a user.
        public func revoke(role: String, fromUser name: String) async throws {
            try await send(.userRevokeRole, name, role)
        }

        // MARK: Roles

        /// Adds a role without permissions.
        public func addRole(_ name: String) async throws { try await send(.roleAdd, name) }

        /// Removes a role.
        public func deleteRole(_ name: String) async throws { try await send(.roleDelete, name) }

        /// The names of all roles.
        public func roles() async throws -> [String] { try await names(.roleList) }

        /// A role's permissions.
        public func permissions(ofRole name: String) async throws -> [Permission] {
            try await etcd.call(.roleGet, isRepeatable: true) { $0.string(1, name) }.read { bytes throws(WireError) in
                var permissions: [Permission] = []
                var reader = WireReader(bytes)
                while let tag = try reader.next() {
                    if tag.field == 2 {
                        permissions.append(try Permission(decoding: try reader.bytes(tag)))
                    } else {
                        try reader.skip(tag)
                    }
                }
                return permissions
            }
        }

        /// Grants a permission to a role.
        public func grant(_ permission: Permission, toRole name: String) async throws {
            _ = try await etcd.call(.roleGrantPermission) {
                $0.string(1, name)
                $0.alwaysBytes(2, permission.encoded)
            }
        }

        /// Revokes a role's permission for exactly `keys`.
        public func revokePermission(to keys: KeyRange, fromRole name: String) async throws {
            _ = try await etcd.call(.roleRevokePermission) {
                $0.string(1, name)
                $0.bytes(2, keys.start.array)
                $0.bytes(3, keys.end.array)
            }
        }

        private func send(_ method: EtcdMethod, _ texts: String...) async throws {
            _ = try await etcd.call(method) { for (index, text) in texts.enumerated() { $0.string(index + 1, text) } }
        }

        private func names(_ method: EtcdMethod, _ name: String = "") async throws -> [String] {
            try await etcd.call(method, isRepeatable: true) { $0.string(1, name) }.read { bytes throws(WireError) in
                var names: [String] = []
                var reader = WireReader(bytes)
                while let tag = try reader.next() {
                    if tag.field == 2 { names.append(try reader.string(tag)) } else { try reader.skip(tag) }
                }
                return names
            }
        }
    }
}
