import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
try await etcd.withLock("report") { lock in
    print("it is my turn")
    let result = try await etcd.transaction(if: [lock.isHeld], then: [.put("report", "done")])
    print(result.succeeded ? "written" : "too late")
}
