import EtcdClient
import EtcdMessages

/// Users and roles.
extension ConsoleCalls {
    struct Access: Encodable {
        struct User: Encodable {
            var name: String
            var roles: [String]
        }

        struct Role: Encodable {
            var name: String
            var permissions: [Permission]
        }

        struct Permission: Encodable {
            var reads: Bool
            var writes: Bool
            var start: PageBytes
            var end: PageBytes
        }

        var isEnabled = true
        /// False if these are only the user's own.
        var isComplete = true
        var users: [User] = []
        var roles: [Role] = []
    }

    func access() async throws -> Access {
        let authentication = etcd.authentication
        var access = Access()
        var (users, roles): ([String], Set<String>) = ([], [])
        do {
            (users, roles) = try await (authentication.users(), Set(authentication.roles()))
            access.isEnabled = try await isAuthenticationEnabled()
        } catch EtcdClient.EtcdError.permissionDenied {
            guard let user = inspector.user else { throw EtcdClient.EtcdError.permissionDenied }
            (users, access.isComplete) = ([user], false)
        }
        for name in users {
            let granted = try await authentication.roles(ofUser: name)
            access.users.append(Access.User(name: name, roles: granted))
            roles.formUnion(granted)
        }
        for name in roles.sorted() {
            // The role root can be granted without ever having been added, and needs no permissions.
            let permissions = name == "root" ? [] : try await authentication.permissions(ofRole: name)
            let shown = permissions.map {
                Access.Permission(
                    reads: $0.access != .write, writes: $0.access != .read, start: PageBytes($0.keys.start.array),
                    end: PageBytes($0.keys.end.array))
            }
            access.roles.append(Access.Role(name: name, permissions: shown))
        }
        return access
    }

    private func isAuthenticationEnabled() async throws -> Bool {
        do {
            return try await etcd.authentication.isEnabled()
        } catch let error as EtcdClient.EtcdError where error.code == .unimplemented {
            // etcd 3.4 says it only in how it refuses a login.
            do {
                _ = try await etcd.call(.authenticate)
            } catch EtcdClient.EtcdError.authenticationNotEnabled {
                return false
            } catch EtcdClient.EtcdError.authenticationFailed {}
            return true
        }
    }
}
