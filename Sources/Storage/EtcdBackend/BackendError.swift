import EtcdBolt
import EtcdDisk

/// An error of the backend.
public enum BackendError: Error, Sendable, CustomStringConvertible {
    /// An operation on the database file failed.
    case bolt(BoltError)
    /// A disk operation of a defragmentation failed.
    case disk(DiskError)
    /// A copy of the file would leave the disk too little room for the log.
    case noSpace(path: String, needed: Int, free: Int)
    /// The file opens, but it holds something that etcd never writes.
    case corrupt(path: String, what: String)

    /// Whether the file's content is corrupt.
    package var isDamage: Bool {
        switch self {
        case .bolt(let error): error.isDamage
        case .corrupt: true
        case .disk, .noSpace: false
        }
    }

    public var description: String {
        switch self {
        case .bolt(let error): "\(error)"
        case .disk(let error): "\(error)"
        case .noSpace(let path, let needed, let free):
            "not enough disk space for \(path): \(needed) bytes are needed, including the WAL's reserve, and \(free) are free"
        case .corrupt(let path, let what): "\(path): \(what)"
        }
    }
}
