// Writes a key, reads it, and watches its changes.
import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
let changes = try await etcd.watch("greeting")
try await etcd.put("greeting", "hello")
try await etcd.put("greeting", "good evening")
if let pair = try await etcd.get("greeting") { print("it is", pair.value) }
try await etcd.delete("greeting")
for try await event in changes {
    print(event.kind, event.value)
    if event.kind == .deleted { break }
}
