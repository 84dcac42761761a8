import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
let changes = try await etcd.watch("greeting")
try await etcd.put("greeting", "hello")
print(try await etcd.get("greeting")?.value ?? "nothing")
for try await change in changes {
    print(change.key, "is now", change.value)
    break
}
