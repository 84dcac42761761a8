import EtcdBolt
import EtcdDisk

/// The file `member/incarnation`: a number that tells this directory from other members' and from those of the member's earlier lives.
/// The checksums name it, so that a `db` does not pass for the member's own because its checksums were copied along.
///
/// It has the number and its complement, in eight bytes each, little-endian.
struct Incarnation {
    private let file: SmallFile

    init(in member: String, on disk: any Disk) { file = SmallFile("incarnation", in: member, on: disk) }

    /// Nil if there is no file, or it is not intact.
    func read() -> UInt64? {
        guard let bytes = file.read(), bytes.count == 16 else { return nil }
        let number = bytes.prefix(8).reversed().reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        return bytes == Self.encoded(number) ? number : nil
    }

    /// Makes the file if there is none: for the owner that the checksums of `database` name, or else for `fresh`. A member with a full
    /// disk goes without it until its next start.
    func establish(for database: Database, fresh: UInt64) {
        guard read() == nil else { return }
        let number = database.checksumOwner ?? fresh
        if (try? file.write(Self.encoded(number))) != nil { database.setChecksumOwner(number) }
    }

    private static func encoded(_ number: UInt64) -> [UInt8] {
        [number, ~number].flatMap { withUnsafeBytes(of: $0.littleEndian, Array.init) }
    }
}
