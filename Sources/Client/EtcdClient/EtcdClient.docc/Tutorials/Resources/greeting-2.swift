import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
try await etcd.put("greeting", "hello")
print(try await etcd.get("greeting")?.value ?? "nothing")
