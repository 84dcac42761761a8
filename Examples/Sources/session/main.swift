// A key that exists as long as this program keeps its lease alive.
import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
try await etcd.withLease(.seconds(2)) { lease in
    try await etcd.put("online", "yes", lease: lease.id)
    var renewals = 0
    for try await left in etcd.keepAlive(lease) {
        renewals += 1
        print("renewed for \(left)")
        if renewals == 3 { break }
    }
    print("online:", try await etcd.get("online")?.value ?? "no")
}
print("online:", try await etcd.get("online")?.value ?? "no")
