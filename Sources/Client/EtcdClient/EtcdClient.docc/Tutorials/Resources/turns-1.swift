import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
try await etcd.withLock("report") { lock in
    print("it is my turn")
    try await Task.sleep(for: .seconds(10))
}
