// Puts load on a server through EtcdClient, and says what the client itself costs: client-bench ENDPOINT KIND CALLERS CALLS
//
//     put    writes of 256 bytes to 1,000 keys
//     get    linearizable reads of the same keys
//     watch  CALLERS watches of a key each, which get CALLS events in all, written by 100 writers
import EtcdClient

#if canImport(Glibc)
    import Glibc
    private let ownProcess = __rusage_who_t(RUSAGE_SELF.rawValue)
#elseif canImport(Musl)
    import Musl
    private let ownProcess = RUSAGE_SELF
#else
    import Darwin
    private let ownProcess = RUSAGE_SELF
#endif

func processorSeconds() -> Double {
    var usage = rusage()
    getrusage(ownProcess, &usage)
    return Double(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec)
        + Double(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6
}

/// Makes all calls, each caller one after the other.
func each(_ callers: Int, _ calls: Int, _ call: @escaping @Sendable (Int) async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
        for caller in 0..<callers {
            group.addTask { for number in stride(from: caller, to: calls, by: callers) { try await call(number) } }
        }
        try await group.waitForAll()
    }
}

func watch(_ etcd: Etcd, _ callers: Int, _ calls: Int) async throws {
    let watches = try await withThrowingTaskGroup(of: Etcd.Watch.self) { group in
        for caller in 0..<callers { group.addTask { try await etcd.watch("bench/watch/\(caller)") } }
        return try await group.reduce(into: []) { $0.append($1) }
    }
    try await withThrowingTaskGroup(of: Void.self) { group in
        for watch in watches {
            group.addTask {
                var left = calls / callers
                for try await batch in watch.batches {
                    left -= batch.events.count
                    if left <= 0 { break }
                }
            }
        }
        try await each(100, calls) { try await etcd.put("bench/watch/\($0 % callers)", "") }
        try await group.waitForAll()
    }
}

let arguments = CommandLine.arguments
guard arguments.count == 5, let callers = Int(arguments[3]), let calls = Int(arguments[4]), callers > 0 else {
    print("usage: client-bench ENDPOINT put|get|watch CALLERS CALLS")
    exit(2)
}
let etcd = try Etcd(arguments[1])
let value = Etcd.Bytes(Array(repeating: UInt8(ascii: "v"), count: 256))
let keys = (0..<1_000).map { Etcd.Bytes("bench/\($0)") }
let put = { @Sendable [etcd, keys, value] (number: Int) async throws -> Void in
    try await etcd.put(keys[number % keys.count], value)
}
try await each(1, keys.count, put)

let began = ContinuousClock.now
let before = processorSeconds()
switch arguments[2] {
case "put": try await each(callers, calls, put)
case "get": try await each(callers, calls) { [etcd, keys] in _ = try await etcd.get(keys[$0 % keys.count]) }
case "watch": try await watch(etcd, callers, calls)
default:
    print("client-bench: '\(arguments[2])' is none of put, get, watch")
    exit(2)
}
let spent = processorSeconds() - before
let (seconds, attoseconds) = (ContinuousClock.now - began).components
print("{\"seconds\": \(Double(seconds) + Double(attoseconds) / 1e18), \"processor_seconds\": \(spent)}")
