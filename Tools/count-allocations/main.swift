// A member that counts what its threads allocate: count-allocations DIRECTORY URL
//
// It serves clients at the URL. For each line of its input it says, as JSON, how often each kind of thread has allocated and how
// many bytes, since the start. It ends with its input.
import CEtcdAllocations
import EtcdServer
import Glibc

/// What the threads of this name have allocated.
func allocations() -> [String: (count: UInt64, bytes: UInt64)] {
    var threads = [cetcd_allocations](repeating: cetcd_allocations(), count: 256)
    let number = min(Int(cetcd_count_allocations(&threads, Int32(threads.count))), threads.count)
    var names: [String: (count: UInt64, bytes: UInt64)] = [:]
    for thread in threads[..<number] {
        // Threads that have ended have no name any more.
        let name = name(of: thread.thread) ?? "ended"
        let before = names[name] ?? (0, 0)
        names[name] = (before.count + thread.count, before.bytes + thread.bytes)
    }
    return names
}

func name(of thread: pid_t) -> String? {
    guard let file = fopen("/proc/self/task/\(thread)/comm", "r") else { return nil }
    defer { fclose(file) }
    var line = [CChar](repeating: 0, count: 32)
    guard fgets(&line, Int32(line.count), file) != nil else { return nil }
    return String(decoding: line.prefix { $0 != 0 && $0 != 10 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}

let arguments = CommandLine.arguments
guard arguments.count == 3 else {
    print("count-allocations DIRECTORY URL")
    exit(2)
}
var configuration = EtcdMember.Configuration(dataDirectory: arguments[1])
configuration.clientURLs = [arguments[2]]
// Commits and ticks go by the clock, so on a slow disk each call would have more of them. Commits still follow bytes and operations.
configuration.flags = ["backend-batch-interval": "1h", "heartbeat-interval": "10000", "election-timeout": "50000"]
configuration.logger.logLevel = .error
let member = try EtcdMember(configuration)
Task {
    do {
        try await member.run()
    } catch {
        print("\(error)")
        exit(1)
    }
}
_ = try await member.client.get("a key")
print("serves")
fflush(nil)
while readLine() != nil {
    let names = allocations().sorted { $0.key < $1.key }
    print("{\(names.map { "\"\($0.key)\": [\($0.value.count), \($0.value.bytes)]" }.joined(separator: ", "))}")
    fflush(nil)
}
exit(0)
