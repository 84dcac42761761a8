// The first to arrive gets the ticket; the others see who has it. This takes one transaction and no lock.
import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
try await etcd.withLease(.seconds(5)) { lease in
    for name in ["anna", "ben", "carla"] {
        let result = try await etcd.transaction(
            if: [.missing("ticket")], then: [.put("ticket", name, lease: lease.id)], else: [.get("ticket")])
        let owner = result.results.first?.pairs.first?.value ?? "nobody"
        print(result.succeeded ? "\(name) gets the ticket" : "\(name) is too late: \(owner) has it")
    }
}
