internal import EtcdWireFormat

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

extension Etcd.Maintenance {
    /// Streams a snapshot of one member in chunks: a file for `etcdutl snapshot restore`. The last 32 bytes are its
    /// checksum.
    public func snapshot() -> Etcd.Snapshot {
        Snapshot(replies: ReplyStream(.snapshot, [], owner: etcd.owner))
    }

    /// Saves a snapshot of one member to a file, which appears at `path` once it is complete. `progress` is called with
    /// the bytes written and the bytes remaining.
    @discardableResult
    public func saveSnapshot(
        to path: String, progress: (_ written: Int, _ remaining: Int) -> Void = { _, _ in }
    ) async throws -> Etcd.SavedSnapshot {
        let partial = path + ".part"
        guard FileManager.default.createFile(atPath: partial, contents: nil, attributes: [.posixPermissions: 0o600])
        else {
            throw SnapshotError("cannot create \(partial)")
        }
        do {
            let file = try OutputFile(partial)
            var written = 0
            var version = ""
            for try await piece in snapshot() {
                try file.write(piece.bytes)
                written += piece.bytes.count
                version = piece.version
                progress(written, piece.remaining)
            }
            try file.finish()
            // The database consists of whole pages, followed by its checksum.
            guard written % 512 == 32 else { throw SnapshotError("the snapshot is truncated after \(written) bytes") }
            try file.move(to: path)
            return SavedSnapshot(size: written, version: version)
        } catch {
            try? FileManager.default.removeItem(atPath: partial)
            throw error
        }
    }
}

extension Etcd {
    /// A snapshot in a file.
    public struct SavedSnapshot: Hashable, Sendable {
        /// The size of the file in bytes.
        public internal(set) var size: Int
        /// The storage version, from etcd 3.6 on.
        public internal(set) var version: String
    }
}

extension Etcd {
    /// Why a snapshot was not saved.
    public struct SnapshotError: Error, Hashable, Sendable, CustomStringConvertible {
        public let description: String

        init(_ description: String) {
            self.description = description
        }
    }
}

extension Etcd {
    /// A member's snapshot, as a stream of chunks.
    public struct Snapshot: AsyncSequence, Sendable {
        /// A chunk of the snapshot.
        public struct Piece: Sendable {
            public var bytes: [UInt8]
            /// The bytes remaining, excluding the checksum.
            public var remaining: Int
            /// The storage version, from etcd 3.6 on.
            public var version = ""
        }

        /// Iterates over the chunks.
        public struct Iterator: AsyncIteratorProtocol {
            var replies: ReplyStream.Iterator

            public mutating func next() async throws -> Piece? {
                guard let reply = try await replies.next() else { return nil }
                return try reply.read { bytes throws(WireError) in
                    var piece = Piece(bytes: [], remaining: 0)
                    var reader = WireReader(bytes)
                    while let tag = try reader.next() {
                        switch tag.field {
                        case 2: piece.remaining = Int(truncatingIfNeeded: try reader.varint(tag))
                        case 3: piece.bytes = try reader.byteArray(tag)
                        case 4: piece.version = try reader.string(tag)
                        default: try reader.skip(tag)
                        }
                    }
                    return piece
                }
            }
        }

        let replies: ReplyStream

        public func makeAsyncIterator() -> Iterator { Iterator(replies: replies.makeAsyncIterator()) }
    }
}
