// Only one of several schedulers runs at a time. When it resigns, the next one takes over.
import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
try await withThrowingTaskGroup(of: Void.self) { group in
    group.addTask {
        var count = 0
        for try await leader in etcd.leaders(of: "scheduler") {
            print("everyone sees \(leader.value)")
            count += 1
            if count == 2 { break }
        }
    }
    for name in ["one", "two"] {
        group.addTask {
            try await etcd.withLeadership("scheduler", value: name) { _ in
                // Long enough for everyone to see it.
                try await Task.sleep(for: .seconds(1))
            }
        }
        // Start the next candidate once there is a leader, so that it has to wait.
        for try await _ in etcd.leaders(of: "scheduler") { break }
    }
    try await group.waitForAll()
}
