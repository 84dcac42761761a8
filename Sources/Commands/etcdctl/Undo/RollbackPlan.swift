import EtcdChecksum
import EtcdClient
import EtcdCommandLine
import EtcdDisk
import EtcdInspection

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// The steps of a rollback in a file, and how far it has come. So a rollback needs little memory, writes exactly what it
/// showed, and can go on after a compaction has dropped the revision that it goes back to.
///
/// The file is a sequence of records: a length, a CRC-32C, and fields. Numbers are 8 bytes, little-endian. The first record is
/// the ``State``, which is overwritten as the rollback proceeds; each other is a step.
struct RollbackPlan {
    struct State: Equatable {
        var clusterID: UInt64 = 0
        /// The revision that the steps expect.
        var revision = 0
        var total = 0
        /// The steps that are done, and those that could not be.
        var done = 0
        var refused = 0
        /// Where the next step begins.
        var offset = RollbackPlan.firstStep
    }

    /// The first field of the first record, which also says the format's version.
    private static let magic = Int(truncatingIfNeeded: 0x316B_6361_626C_6C72 as UInt64)
    private static let recordHead = 16
    private static let firstStep = recordHead + 7 * 8
    /// How much is written or copied at once.
    private static let chunkBytes = 1 << 20

    let path: String
    var state = State()
    private var file: any DiskFile
    private var pending: [UInt8] = []
    private var end = firstStep

    /// An empty plan. Until ``save()`` its file has no name, so that values are not left behind if nobody confirms it.
    init(creating path: String) throws {
        (self.path, file) = (path, try Self.create(path))
        try remove()
    }

    /// Others may write to the directory, so a file or a link that is already there is never used.
    private static func create(_ path: String) throws -> any DiskFile {
        let descriptor = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else {
            throw CommandFailure(
                .io, "create \(path): \(String(cString: strerror(errno)).lowercased())",
                hint: "--plan names another file for the plan; --resume goes on with one that exists.")
        }
        close(descriptor)
        return try POSIXDisk().open(path, .write)
    }

    init(opening path: String) throws {
        (self.path, file) = (path, try POSIXDisk().open(path, .write))
        guard try file.lock(wait: false) else { throw CommandFailure(.error, "another rollback is using \(path)") }
        end = try file.size()
        guard let (numbers, _, _) = try? record(at: 0, numbers: 7), numbers[0] == Self.magic,
            numbers[2...].allSatisfy({ $0 >= 0 })
        else { throw CommandFailure(.invalidInput, "\(path) is not the plan of a rollback") }
        state = State(
            clusterID: UInt64(truncatingIfNeeded: numbers[1]), revision: numbers[2], total: numbers[3])
        (state.done, state.refused, state.offset) = (numbers[4], numbers[5], numbers[6])
    }

    func release() { file.close() }

    var isFinished: Bool { state.total - state.done <= state.refused }

    mutating func add(_ step: RollbackStep) throws {
        let numbers = [
            step.expectedRevision, Int(step.lease?.rawValue ?? 0), step.value == nil ? 0 : 1, step.key.count,
        ]
        pending += Self.record(numbers, step.key + (step.value ?? []))
        state.total += 1
        if pending.count >= Self.chunkBytes { try flush() }
    }

    private mutating func flush() throws {
        try file.write(pending, at: end)
        end += pending.count
        pending = []
    }

    /// Gives the plan its name, durably.
    mutating func save() throws {
        try flush()
        let unnamed = file
        file = try Self.create(path)
        defer { unnamed.close() }
        do {
            _ = try file.lock(wait: false)
            for offset in stride(from: Self.firstStep, to: end, by: Self.chunkBytes) {
                try file.write(unnamed.read(at: offset, count: min(Self.chunkBytes, end - offset)), at: offset)
            }
            try writeState()
            try file.synchronize()
        } catch {
            try? remove()
            throw error
        }
    }

    func writeState() throws {
        let numbers = [Self.magic, Int(truncatingIfNeeded: state.clusterID), state.revision, state.total]
        try file.write(Self.record(numbers + [state.done, state.refused, state.offset], []), at: 0)
    }

    func remove() throws { try POSIXDisk().remove(path) }

    /// The next steps, as many as `fit`, and the offset after them.
    func nextSteps(while fit: (_ steps: Int, _ bytes: Int) -> Bool) throws -> (steps: [RollbackStep], end: Int) {
        var (steps, offset, size) = ([RollbackStep](), state.offset, 0)
        while steps.count < state.total - state.done - state.refused {
            let (numbers, bytes, next) = try record(at: offset, numbers: 4)
            guard (0...bytes.count).contains(numbers[3]) else { throw damage }
            let step = RollbackStep(
                key: Array(bytes.prefix(numbers[3])), expectedRevision: numbers[0],
                value: numbers[2] == 0 ? nil : Array(bytes.dropFirst(numbers[3])),
                lease: numbers[1] == 0 ? nil : Etcd.LeaseID(rawValue: Int64(numbers[1])))
            size += step.size
            guard fit(steps.count + 1, size) else { break }
            steps.append(step)
            offset = next
        }
        return (steps, offset)
    }

    // MARK: Records

    private var damage: CommandFailure { CommandFailure(.invalidInput, "\(path) is truncated or corrupt") }

    private static func record(_ numbers: [Int], _ bytes: [UInt8]) -> [UInt8] {
        func encoded(_ numbers: [Int]) -> [UInt8] { numbers.map(\.littleEndian).withUnsafeBytes { Array($0) } }
        let body = encoded(numbers) + bytes
        return encoded([body.count, Int(CRC32C.update(0, body))]) + body
    }

    private func record(at offset: Int, numbers count: Int) throws -> ([Int], ArraySlice<UInt8>, next: Int) {
        func numbers(_ bytes: [UInt8], _ count: Int) throws -> [Int] {
            guard bytes.count >= count * 8 else { throw damage }
            return bytes.withUnsafeBytes { raw in
                (0..<count).map { Int(littleEndian: raw.loadUnaligned(fromByteOffset: $0 * 8, as: Int.self)) }
            }
        }
        guard offset < end else { throw damage }
        let head = try numbers(file.read(at: offset, count: Self.recordHead), 2)
        guard head[0] >= 0, head[0] <= end - offset else { throw damage }
        let body = try file.read(at: offset + Self.recordHead, count: head[0])
        guard Int(CRC32C.update(0, body)) == head[1] else { throw damage }
        return (try numbers(body, count), body[(count * 8)...], offset + Self.recordHead + body.count)
    }
}
