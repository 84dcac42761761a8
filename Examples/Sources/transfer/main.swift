// Many transfers between two accounts at the same time. No money is made or lost.
import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379").namespace("accounts/")
try await etcd.put("anna", "1000")
try await etcd.put("ben", "1000")

func transfer(_ amount: Int, from: String, to: String) async throws {
    // Retried whenever it conflicts with another transfer.
    try await etcd.atomically { accounts in
        let source = Int(try await accounts.get(from)?.string ?? "") ?? 0
        let target = Int(try await accounts.get(to)?.string ?? "") ?? 0
        accounts.put(from, "\(source - amount)")
        accounts.put(to, "\(target + amount)")
    }
}

try await withThrowingTaskGroup(of: Void.self) { group in
    for amount in 1...20 {
        group.addTask { try await transfer(amount, from: "anna", to: "ben") }
        group.addTask { try await transfer(1, from: "ben", to: "anna") }
    }
    try await group.waitForAll()
}
for account in try await etcd.list(.all) { print(account.key, "has", account.value) }
try await etcd.delete(.all)
