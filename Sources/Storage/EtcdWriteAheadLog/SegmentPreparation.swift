import EtcdDisk
import Glibc
import Synchronization

/// Preallocates segment files under temporary names.
final class SegmentPreparation: Sendable {
    /// A locked file of zeros.
    struct Prepared: Sendable {
        var path: String
        var file: any DiskFile
        /// Why no room is reserved for the file; nil when room is reserved.
        var shortage: DiskError?
    }

    private struct State {
        var prepared: Prepared?
        /// How many were made; names alternate between two, so that one in use is never overwritten.
        var count = 0
    }

    private let directory: LogDirectory
    private let size: Int
    private let state = Mutex(State())

    init(directory: LogDirectory, size: Int) {
        self.directory = directory
        self.size = size
    }

    /// Makes a file unless one is ready. A concurrent ``take()`` waits for it. Throws when the disk has no room for all
    /// of it, and then reserves nothing, so that the remaining room is left for actual writes.
    func prepare() throws(WALError) {
        try state.withLock { state throws(WALError) in
            guard state.prepared == nil else { return }
            let made = try make(&state)
            guard let shortage = made.shortage else {
                state.prepared = made
                return
            }
            abandon(made)
            throw .disk(shortage)
        }
    }

    /// The prepared file, or one made now, which may have no room reserved.
    func take() throws(WALError) -> Prepared {
        try state.withLock { state throws(WALError) in
            if let prepared = state.prepared {
                state.prepared = nil
                return prepared
            }
            return try make(&state)
        }
    }

    /// Removes a file that was not used.
    func close() {
        state.withLock { state in
            if let prepared = state.prepared { abandon(prepared) }
            state.prepared = nil
        }
    }

    /// Removes `unused`; should that fail, the next preparation overwrites it.
    func abandon(_ unused: Prepared) {
        unused.file.close()
        try? directory.disk.remove(unused.path)
    }

    private func make(_ state: inout State) throws(WALError) -> Prepared {
        let path = "\(directory.path)/\(LogDirectory.unusedName(state.count % 2))"
        let file = try onDisk { () throws(DiskError) in try directory.disk.open(path, .create) }
        guard try onDisk({ () throws(DiskError) in try file.lock(.segment, wait: false) }) else {
            throw .locked(file: path)
        }
        let shortage = try onDisk { () throws(DiskError) -> DiskError? in
            // A file that a crash left behind may hold bytes, and a segment must begin as zeros.
            try file.truncate(to: 0)
            if let lack = lackOfRoom() { return lack }
            return try file.reserve(size)
        }
        state.count += 1
        return Prepared(path: path, file: file, shortage: shortage)
    }
}

extension SegmentPreparation {
    /// Why no room is reserved even though there may be enough: the database is usually on the same disk, and its
    /// writes need as much free space again.
    private func lackOfRoom() -> DiskError? {
        guard let free = try? directory.disk.freeBytes(directory.path), free / 2 < size else { return nil }
        return DiskError(
            operation: "reserve \(size) bytes in", path: directory.path, code: ENOSPC,
            reason: "\(2 * size) are needed, including the database's reserve, and \(free) are free")
    }
}

extension DiskFile {
    /// Reserves room for the file up to `length` bytes. If the disk has less, the file stays as it is and the error is
    /// returned: actual writes may still find room.
    func reserve(_ length: Int) throws(DiskError) -> DiskError? {
        let size = try size()
        guard size < length else { return nil }
        do {
            try allocate(length)
            return nil
        } catch {
            guard error.isOutOfSpace else { throw error }
            // The system may have reserved a part.
            try truncate(to: size)
            return error
        }
    }
}
