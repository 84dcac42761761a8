import EtcdBackend
import EtcdDisk
import EtcdSnapshotTransfer
import EtcdWriteAheadLog
import EtcdZstd
import Synchronization
import TestSupport
import Testing

private let zstd = ChunkCompression(name: "zstd", compress: ZstdBlock.compress, decompress: ZstdBlock.decompress)

private let limits = {
    var limits = TransferLimits()
    limits.chunkBytes = 1_000
    return limits
}()

private func noise(_ count: Int, _ random: inout SplitMix64) -> [UInt8] {
    (0..<count).map { _ in UInt8.random(in: 0...255, using: &random) }
}

/// `bytes` from `offset` on, as a connection carries them.
private func chunks(
    _ bytes: [UInt8], from offset: Int = 0, id: UInt64 = 1, _ compression: ChunkCompression? = zstd
) throws -> [UInt8] {
    var (encoder, body) = (ChunkEncoder(transfer: id, compression: compression, limits: limits), [UInt8]())
    try bytes[offset...].withUnsafeBytes { try encoder.encode($0, at: offset) { body += $0 + $1 } }
    return body
}

private struct Receiver {
    let disk = MemoryDisk()
    let incoming: IncomingTransfer
    /// It compresses in part.
    let database: [UInt8]

    init() throws {
        try disk.createDirectory("/snap")
        incoming = IncomingTransfer(SnapshotDirectory(disk: disk, path: "/snap"), limits: limits)
        var random = SplitMix64(seed: 1)
        database = Array(repeating: 7, count: 2_500) + noise(1_200, &random)
    }

    func description(_ id: UInt64 = 1, term: UInt64 = 5) -> IncomingTransfer.Description {
        IncomingTransfer.Description(id: id, term: term, index: 77, size: database.count)
    }

    /// One connection brings `body`.
    func take(_ body: [UInt8], id: UInt64 = 1, term: UInt64 = 5, now: Int64 = 0) throws {
        var decoder = ChunkDecoder(transfer: id, compression: zstd)
        for start in stride(from: 0, to: body.count, by: 333) {
            try body[start...].prefix(333).withUnsafeBytes {
                try incoming.write($0, of: description(id, term: term), through: &decoder, now: now)
            }
        }
    }

    func kept() throws -> [UInt8] {
        let file = try disk.open("/snap/000000000000004d.snap.db", .read)
        return try file.read(at: 0, count: file.size())
    }

    var files: Int { get throws { try disk.list("/snap").count } }
}

@Suite struct IncomingTransferTests {
    @Test("Cut anywhere, and resumed from its offset or before it, a transfer gives the same file, once")
    func resumes() throws {
        var random = SplitMix64(seed: 2)
        let body = try chunks(Receiver().database)
        for cut in stride(from: 0, through: body.count, by: 37) {
            let receiver = try Receiver()
            try receiver.take(Array(body[..<cut]))
            let offset = Int.random(in: 0...receiver.incoming.progress.offset(of: 1), using: &random)
            try receiver.take(chunks(receiver.database, from: offset))
            #expect(try receiver.incoming.finish(receiver.description()) { _ in })
            #expect(try !receiver.incoming.finish(receiver.description()) { _ in })
            #expect(
                try !receiver.incoming.expire(now: 1 << 40) && receiver.kept() == receiver.database
                    && receiver.files == 1)
        }
    }

    @Test("No changed byte reaches the file")
    func changedBytes() throws {
        var random = SplitMix64(seed: 3)
        let body = try chunks(Receiver().database)
        for position in body.indices where position < 300 || position % 29 == 0 {
            let receiver = try Receiver()
            var changed = body
            changed[position] ^= 1 << Int.random(in: 0..<8, using: &random)
            do {
                try receiver.take(changed)
                _ = try receiver.incoming.finish(receiver.description()) { _ in }
                // A frame has bits that mean nothing.
                #expect(try receiver.kept() == receiver.database)
            } catch is TransferError {
                #expect(try receiver.files == 0, "byte \(position)")
            }
        }
    }

    @Test(
        "A gap, another transfer's chunks, too few or too many bytes, and a failed check each remove the partial file")
    func unusable() throws {
        struct Damage: Error {}
        let failures: [(Receiver) throws -> Void] = [
            { try $0.take(chunks($0.database, from: 2_001)) },
            { try $0.take(chunks($0.database, from: 2_000, id: 2)) },
            { _ = try $0.incoming.finish($0.description()) { _ in } },
            { try $0.take(chunks($0.database + [0])) },
            {
                try $0.take(chunks($0.database))
                _ = try $0.incoming.finish($0.description()) { _ in throw Damage() }
            },
        ]
        for (number, failure) in failures.enumerated() {
            let receiver = try Receiver()
            try receiver.take(chunks(Array(receiver.database[..<2_000])))
            #expect(throws: (any Error).self, "\(number)") { try failure(receiver) }
            #expect(try receiver.files == 0 && receiver.incoming.progress.offset(of: 1) == 0, "\(number)")
        }
    }

    @Test("There is one partial file: a new transfer replaces it unless its term is older, and it expires")
    func oneFile() throws {
        let receiver = try Receiver()
        let start = Array(receiver.database[..<2_000])
        try receiver.take(chunks(start))
        #expect(throws: TransferError.superseded) { try receiver.take(chunks(start, id: 2), id: 2, term: 4) }
        try receiver.take(chunks(start, id: 3), id: 3, now: 10)
        #expect(throws: TransferError.unknownTransfer) { try receiver.take(chunks(receiver.database, from: 2_000)) }
        #expect([1, 2, 3].map(receiver.incoming.progress.offset) == [0, 0, 2_000])
        #expect(try !receiver.incoming.expire(now: 120_009) && receiver.files == 1)
        #expect(try receiver.incoming.expire(now: 120_010) && receiver.files == 0)
    }

    @Test("The partial file counts as room for the next database, and gives way to one in etcd's form")
    func room() throws {
        let receiver = try Receiver()
        let directory = SnapshotDirectory(disk: receiver.disk, path: "/snap")
        receiver.disk.faults.spaceLimit = 4_000
        try receiver.take(chunks(Array(receiver.database[..<3_000])))
        #expect(try receiver.disk.freeBytes("/snap") == 1_000 && directory.roomForDatabase() == 4_000)
        try receiver.take(chunks(receiver.database, id: 2), id: 2)
        receiver.incoming.makeRoom(forTerm: 4)
        #expect(try receiver.files == 1)
        receiver.incoming.makeRoom(forTerm: 5)
        #expect(try receiver.files == 0 && receiver.incoming.progress.offset(of: 2) == 0)
    }
}

@Suite struct OutgoingTransferTests {
    /// Seconds, what happens (nil: the connection breaks), and the step that follows.
    typealias Line = (Int64, OutgoingTransfer.Answer?, OutgoingTransfer.Step)
    static let begins: Line = (0, .has(bytes: 0), .sendChunks(from: 0))
    static let asks = OutgoingTransfer.Step.ask(after: 200)
    static let transcripts: [[Line]] = [
        [(0, .unsupported, .sendWhole), (1, nil, .giveUp)],
        [(0, .unanswered, .sendWhole)],
        // The receiver has restarted, as this release or another; or it claims too much.
        [begins, (1, nil, asks), (2, .has(bytes: 0), .giveUp)],
        [begins, (1, nil, asks), (2, .unsupported, .giveUp)],
        [begins, (1, nil, asks), (2, .has(bytes: 101), .giveUp)],
        // A proxy restarts within seconds of the break. After that, the receiver may be gone for good.
        [begins, (500, nil, asks), (504, .unanswered, asks), (505, .has(bytes: 10), .sendChunks(from: 10))],
        [begins, (500, nil, asks), (504, .unanswered, asks), (505, .unanswered, .giveUp)],
        // Progress starts it anew; connections that bring nothing do not.
        [
            begins, (500, nil, asks), (501, .has(bytes: 10), .sendChunks(from: 10)), (900, nil, asks),
            (901, .has(bytes: 100), .sendChunks(from: 100)), (902, nil, asks),
            (960, .has(bytes: 100), .sendChunks(from: 100)), (961, nil, asks), (961, .has(bytes: 100), .giveUp),
        ],
    ]

    @Test(arguments: transcripts.indices)
    func steps(_ number: Int) {
        var transfer = OutgoingTransfer(size: 100, limits: TransferLimits())
        for (seconds, answer, step) in Self.transcripts[number] {
            let now = seconds * 1_000
            let taken = answer.map { transfer.take($0, now: now) } ?? transfer.connectionBroke(now: now)
            #expect(taken == step, "at \(seconds) s")
        }
    }

    @Test(arguments: [(4_999, 99, true), (5_000, 99, false), (5_000, 100, true)] as [(Int64, Int, Bool)])
    func afterALongWaitForTheVerdictOnlyAWholeDatabaseIsResumed(quiet: Int64, has: Int, resumes: Bool) {
        var transfer = OutgoingTransfer(size: 100, limits: TransferLimits())
        _ = transfer.take(.has(bytes: 0), now: 0)
        transfer.awaitVerdict(quietFor: quiet)
        _ = transfer.connectionBroke(now: quiet)
        #expect(transfer.take(.has(bytes: has), now: quiet) == (resumes ? .sendChunks(from: has) : .giveUp))
    }

    @Test("Of 300 chunks that do not compress, few are tried; the ones after them are compressed again")
    func incompressible() throws {
        var random = SplitMix64(seed: 4)
        let failures = Atomic(0)
        let counting = ChunkCompression(
            name: "zstd",
            compress: { bytes, limit in
                let compressed = ZstdBlock.compress(bytes, limit: limit)
                if compressed == nil { failures.add(1, ordering: .relaxed) }
                return compressed
            }, decompress: ZstdBlock.decompress)
        let bytes =
            Array(repeatElement(noise(1_000, &random), count: 300).joined()) + Array(repeating: 0, count: 300_000)
        #expect(try chunks(bytes, counting).count < 380_000)
        let tried = failures.load(ordering: .relaxed)
        #expect((1...15).contains(tried))
    }

    @Test("From any offset, a snapshot is the rest of the whole one")
    func offsets() throws {
        let disk = MemoryDisk()
        try disk.createDirectory("/data")
        let backend = try Backend(disk: disk, path: "/data/db")
        defer { backend.close() }
        for round in 0..<3 {
            for key in 0..<40 {
                backend.put(.meta, [UInt8(key + 1)], Array(repeating: UInt8(key + round), count: 5_000))
            }
            try backend.commitNow()
        }
        let snapshot = try backend.snapshot()
        func image(from start: Int) throws -> [UInt8] {
            var image: [UInt8] = []
            try snapshot.write(from: start) { image += $0 }
            return image
        }
        let whole = try image(from: 0)
        for start in [1, 8_191, 8_192, 8_193, 300_000, whole.count - 1, whole.count] {
            #expect(try image(from: start) == Array(whole[start...]), "\(start)")
        }
    }
}
