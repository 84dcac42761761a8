// Two workers that must not run at the same time, even on different machines.
import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
try await withThrowingTaskGroup(of: Void.self) { group in
    for worker in 1...2 {
        group.addTask {
            try await etcd.withLock("report", timeout: .seconds(10)) { lock in
                print("the report is being written")
                // The condition rejects a worker that has lost the lock without noticing.
                try await etcd.transaction(if: [lock.isHeld], then: [.put("report/author", "worker \(worker)")])
                print("the report is done")
            }
        }
    }
    try await group.waitForAll()
}
