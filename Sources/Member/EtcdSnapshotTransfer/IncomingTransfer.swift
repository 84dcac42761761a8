import EtcdWriteAheadLog

/// The receiver's decisions, and the one partial database that a member keeps between connections.
///
/// A chunk is verified before it is written, and names its transfer and offset. So it does not matter which connection brings it,
/// or whether two do. The file is removed when a chunk, a write or the final check fails, when another transfer begins, when
/// nothing has arrived for ``TransferLimits/partialLifetime``, and when the member stops or starts.
package final class IncomingTransfer {
    /// What every connection of a transfer must say alike.
    package struct Description: Equatable, Sendable {
        /// The sender's random number.
        package let id: UInt64
        /// The sender's term, and the snapshot's index.
        let term: UInt64
        package let index: UInt64
        package let size: Int

        package init(id: UInt64, term: UInt64, index: UInt64, size: Int) {
            self.id = id
            self.term = term
            self.index = index
            self.size = size
        }
    }

    /// What is here of the latest transfer.
    package struct Progress: Sendable {
        fileprivate var id: UInt64?
        fileprivate var bytes = 0
        /// When ``IncomingTransfer/expire(now:)`` removes the partial file.
        package fileprivate(set) var expiry = Int64.max

        package init() {}

        /// The offset from which the transfer `id` resumes.
        package func offset(of id: UInt64) -> Int { id == self.id ? bytes : 0 }
    }

    private enum State {
        case empty
        case partial(Description, IncomingDatabase)
        /// Remembered for a sender that has missed the response.
        case kept(Description)
    }

    private let directory: SnapshotDirectory
    private let limits: TransferLimits
    private var state = State.empty
    package private(set) var progress = Progress()

    package init(_ directory: SnapshotDirectory, limits: TransferLimits) {
        self.directory = directory
        self.limits = limits
    }

    /// Writes the chunks that `bytes` complete. `decoder` is that of their connection.
    package func write(
        _ bytes: UnsafeRawBufferPointer, of transfer: Description, through decoder: inout ChunkDecoder, now: Int64
    ) throws {
        try discardingOnFailure(transfer) {
            try decoder.feed(bytes) { chunk, offset in
                if case .kept(transfer) = state { return }
                let file = try file(of: transfer, mayBegin: offset == 0)
                guard offset <= file.size else { throw TransferError.outOfOrder(offset: offset, expected: file.size) }
                guard offset + chunk.count <= transfer.size else { throw TransferError.malformedChunk }
                try file.append(UnsafeRawBufferPointer(rebasing: chunk.dropFirst(file.size - offset)))
                (progress.id, progress.bytes, progress.expiry) = (transfer.id, file.size, now + limits.partialLifetime)
            }
        }
    }

    /// Has `check` verify the whole file, and gives it its name. Returns false if that was done before, so that Raft gets the
    /// snapshot once.
    package func finish(_ transfer: Description, check: (_ path: String) throws -> Void) throws -> Bool {
        if case .kept(transfer) = state { return false }
        try discardingOnFailure(transfer) {
            let file = try file(of: transfer, mayBegin: false)
            guard file.size == transfer.size else {
                throw TransferError.incomplete(bytes: file.size, of: transfer.size)
            }
            try check(file.temporaryPath)
            try file.keep()
        }
        state = .kept(transfer)
        progress.expiry = .max
        return true
    }

    /// Returns whether the partial file has expired and was removed.
    package func expire(now: Int64) -> Bool {
        guard now >= progress.expiry else { return false }
        discard()
        return true
    }

    /// A database in etcd's form begins to arrive from a sender of `term`. It replaces the partial file as another transfer does,
    /// so that the disk need not hold both.
    package func makeRoom(forTerm term: UInt64) {
        if case .partial(let current, _) = state, current.term <= term { discard() }
    }

    /// Removes the partial file, if there is one.
    package func discard() {
        if case .partial(_, let file) = state { file.abandon() }
        state = .empty
        progress = Progress()
    }

    private func file(of transfer: Description, mayBegin: Bool) throws -> IncomingDatabase {
        if case .partial(let current, let file) = state {
            if current == transfer { return file }
            if current.term > transfer.term { throw TransferError.superseded }
        }
        guard mayBegin else { throw TransferError.unknownTransfer }
        discard()
        let file = try directory.receiveDatabase(index: transfer.index, serial: transfer.id)
        state = .partial(transfer, file)
        return file
    }

    private func discardingOnFailure(_ transfer: Description, _ work: () throws -> Void) throws {
        do {
            try work()
        } catch {
            if case .partial(transfer, _) = state { discard() }
            throw error
        }
    }
}
