import Crypto
import EtcdBolt
import EtcdMetrics
import EtcdSnapshotTransfer
import EtcdWriteAheadLog
import NIOCore
import Synchronization

/// Takes what follows a snapshot's message on one connection. Used by one disk thread at a time. After an error its file is gone,
/// before the sender learns of the failure.
protocol ArrivingDatabase: AnyObject, Sendable {
    var size: Int { get }
    func write(_ buffers: [ByteBuffer]) throws
    /// Checks the whole file, and keeps it. Returns false if an earlier connection has done that.
    func finish(hash: String?) throws -> Bool
    /// The connection has ended early.
    func abandon()
}

private struct Damaged: Error, CustomStringConvertible { let description: String }

/// The hash that tells whether a database in etcd's form arrived as it was sent.
struct DatabaseHash {
    private var hash = SHA256()

    mutating func update(_ bytes: UnsafeRawBufferPointer) { hash.update(bufferPointer: bytes) }

    var text: String {
        hash.finalize().reduce(into: "") { text, byte in
            text += byte < 16 ? "0" : ""
            text += String(byte, radix: 16)
        }
    }
}

/// A database in etcd's form: the file's bytes, from its start.
final class WholeDatabase: ArrivingDatabase, @unchecked Sendable {
    private let settings: PeerTransport.Settings
    private let partial: PartialDatabase
    private let term: UInt64
    private let index: UInt64
    private let serial: UInt64
    /// Whether the sender has announced that the database's hash follows it.
    private let announcesHash: Bool
    private var file: IncomingDatabase?
    private var hash = DatabaseHash()
    private(set) var size = 0

    init(
        _ settings: PeerTransport.Settings, replacing partial: PartialDatabase, term: UInt64, index: UInt64,
        serial: UInt64, announcesHash: Bool
    ) {
        self.settings = settings
        self.partial = partial
        self.term = term
        self.index = index
        self.serial = serial
        self.announcesHash = announcesHash
    }

    private func abandonOnFailure(_ work: () throws -> Void) throws {
        do {
            try work()
        } catch {
            abandon()
            throw error
        }
    }

    func write(_ buffers: [ByteBuffer]) throws {
        try abandonOnFailure {
            if file == nil { partial.use { $0.makeRoom(forTerm: term) } }
            let file = try file ?? settings.snapshots.receiveDatabase(index: index, serial: serial)
            self.file = file
            for buffer in buffers {
                try buffer.withUnsafeReadableBytes { bytes in
                    hash.update(bytes)
                    try file.append(bytes)
                }
            }
            size = file.size
        }
    }

    /// A hash shows only that the file is what the sender had.
    func finish(hash expected: String?) throws -> Bool {
        try abandonOnFailure {
            guard let file else { throw Damaged(description: "no database was received") }
            if announcesHash {
                guard let expected else { throw Damaged(description: "the database's hash is missing") }
                guard hash.text == expected.lowercased() else {
                    throw Damaged(description: "the database's SHA-256 is \(hash.text) where \(expected) was sent")
                }
            }
            if let check = settings.checkDatabase {
                try check(file.temporaryPath, index)
            } else if !announcesHash {
                try check(file.temporaryPath)
            }
            let start = NIODeadline.now()
            try file.keep()
            settings.diskMetrics.sentDatabaseSync.observe(nanoseconds: (NIODeadline.now() - start).nanoseconds)
            self.file = nil
        }
        return true
    }

    /// Walks the file as Bolt's own check does, since a member of etcd sends no hash.
    private func check(_ path: String) throws {
        let database = try Database(disk: settings.snapshots.disk, path: path, options: DatabaseOptions(readOnly: true))
        defer { database.close() }
        let transaction = try database.beginRead()
        defer { transaction.close() }
        let findings = Check.findings(in: transaction)
        if let first = findings.first {
            throw Damaged(description: "the database is damaged (\(findings.count) findings), first: \(first)")
        }
    }

    func abandon() {
        file?.abandon()
        file = nil
    }
}

/// The member's `IncomingTransfer`, which outlives connections. The disk threads take turns with it.
final class PartialDatabase: Sendable {
    private let transfer: Mutex<IncomingTransfer>
    /// A copy for the event loop, which must not wait for the disk.
    private let published = Mutex(IncomingTransfer.Progress())

    init(_ directory: SnapshotDirectory, limits: TransferLimits) {
        transfer = Mutex(IncomingTransfer(directory, limits: limits))
    }

    var progress: IncomingTransfer.Progress { published.withLock { $0 } }

    func use<Value: Sendable>(_ work: (IncomingTransfer) throws -> Value) rethrows -> Value {
        try transfer.withLock { transfer in
            defer {
                let progress = transfer.progress
                published.withLock { $0 = progress }
            }
            return try work(transfer)
        }
    }
}

/// One connection's part of a database that comes in chunks.
final class ChunkedDatabase: ArrivingDatabase, @unchecked Sendable {
    private let partial: PartialDatabase
    private let settings: PeerTransport.Settings
    private let transfer: IncomingTransfer.Description
    private var decoder: ChunkDecoder

    init(_ transfer: IncomingTransfer.Description, into partial: PartialDatabase, _ settings: PeerTransport.Settings) {
        self.partial = partial
        self.settings = settings
        self.transfer = transfer
        decoder = ChunkDecoder(transfer: transfer.id, compression: settings.compression)
    }

    var size: Int { transfer.size }

    func write(_ buffers: [ByteBuffer]) throws {
        for buffer in buffers {
            try buffer.withUnsafeReadableBytes { bytes in
                try partial.use {
                    try $0.write(bytes, of: transfer, through: &decoder, now: NIODeadline.now().milliseconds)
                }
            }
        }
    }

    func finish(hash: String?) throws -> Bool {
        var checkedAt = NIODeadline.now()
        let isNew = try partial.use {
            try $0.finish(transfer) { path in
                try settings.checkDatabase?(path, transfer.index)
                checkedAt = .now()
            }
        }
        if isNew {
            settings.diskMetrics.sentDatabaseSync.observe(nanoseconds: (NIODeadline.now() - checkedAt).nanoseconds)
        }
        return isNew
    }

    /// The file stays for the next connection.
    func abandon() {}
}
