import EtcdDisk
import Glibc
import Testing

/// A disk that says how much room it has as the test wishes.
private final class Room: Disk, @unchecked Sendable {
    let disk = POSIXDisk()
    var free = Int.max

    func freeBytes(_ path: String) -> Int { free }
    func open(_ path: String, _ access: FileAccess) throws(DiskError) -> any DiskFile { try disk.open(path, access) }
    func createDirectory(_ path: String) throws(DiskError) { try disk.createDirectory(path) }
    func list(_ path: String) throws(DiskError) -> [String] { try disk.list(path) }
    func exists(_ path: String) -> Bool { disk.exists(path) }
    func rename(_ path: String, to newPath: String) throws(DiskError) { try disk.rename(path, to: newPath) }
    func remove(_ path: String) throws(DiskError) { try disk.remove(path) }
    func synchronizeDirectory(_ path: String) throws(DiskError) { try disk.synchronizeDirectory(path) }
}

@Suite struct GradualRemovalTests {
    private let folder: String
    private let room = Room()
    private let disk: GradualRemoval

    init() throws {
        var template = Array("/tmp/removal-tests-XXXXXX".utf8CString)
        folder = template.withUnsafeMutableBufferPointer { String(cString: mkdtemp($0.baseAddress!)) }
        disk = GradualRemoval(on: room)
    }

    /// A file of so many pieces, open.
    private func file(_ name: String, pieces: Int) throws -> any DiskFile {
        let file = try disk.open("\(folder)/\(name)", .create)
        try file.truncate(to: pieces * GradualRemoval.piece)
        return file
    }

    /// The test goes on looking at the file, through the only descriptor that there is.
    private func handOver(_ file: any DiskFile) throws {
        try room.remove(file.path)
        disk.take(file)
    }

    @Test func aRemovedFileLosesItsNameAtOnce() throws {
        defer { try? room.remove(folder) }
        try file("log", pieces: 3).close()
        try disk.remove("\(folder)/log")
        #expect(!disk.exists("\(folder)/log"))
        for _ in 0..<3 {
            #expect(disk.isUnderWay)
            disk.giveBack()
        }
        #expect(!disk.isUnderWay)
    }

    @Test(arguments: [false, true])
    func aFileThatIsOpenElsewhereStaysWhole(forWriting: Bool) throws {
        defer { try? room.remove(folder) }
        try file("log", pieces: 3).close()
        let other = try room.open("\(folder)/log", forWriting ? .write : .read)
        try disk.remove("\(folder)/log")
        while disk.isUnderWay { disk.giveBack() }
        #expect(try other.size() == 3 * GradualRemoval.piece)
    }

    @Test func aFileLosesItsLengthInPieces() throws {
        defer { try? room.remove(folder) }
        let watched = try file("log", pieces: 3)
        try handOver(watched)
        var sizes = [try watched.size() / GradualRemoval.piece]
        while disk.isUnderWay {
            disk.giveBack()
            sizes.append(try watched.size() / GradualRemoval.piece)
        }
        #expect(sizes == [3, 2, 1, 0])
    }

    @Test(arguments: [(1, 100), (4, 48), (16, 12), (48, 4)] as [(Int, Int64)])
    func aLargerFileGoesBackInTheSamePiecesWithShorterPauses(gigabytes: Int, pause: Int64) throws {
        defer { try? room.remove(folder) }
        let watched = try file("db", pieces: (gigabytes << 30) / GradualRemoval.piece)
        try handOver(watched)
        #expect(disk.giveBack(after: pause) == pause)
        #expect(try watched.size() == gigabytes << 30 - GradualRemoval.piece)
    }

    @Test func aLatePieceIsLargerButNoLargerThanAThousandth() throws {
        defer { try? room.remove(folder) }
        let watched = try file("db", pieces: 10_000)
        try handOver(watched)
        _ = disk.giveBack(after: 60_000)
        #expect(try watched.size() / GradualRemoval.piece == 9_990)
    }

    @Test func aFileThatHasAnotherNameStaysWhole() throws {
        defer { try? room.remove(folder) }
        let watched = try file("log", pieces: 3)
        #expect(link("\(folder)/log", "\(folder)/backup") == 0)
        try disk.remove("\(folder)/log")
        #expect(!disk.isUnderWay)
        #expect(try watched.size() == 3 * GradualRemoval.piece)
    }

    @Test func whereRoomIsScarceWhoAsksForItGetsAllOfIt() throws {
        defer { try? room.remove(folder) }
        _ = try file("log", pieces: 3)
        try disk.remove("\(folder)/log")
        _ = try disk.freeBytes(folder)
        #expect(disk.isUnderWay)
        room.free = GradualRemoval.scarceBytes
        _ = try disk.freeBytes(folder)
        #expect(!disk.isUnderWay)
    }

    @Test func foldersAndSmallFilesGoAtOnce() throws {
        defer { try? room.remove(folder) }
        try file("small", pieces: 1).close()
        try disk.createDirectory("\(folder)/folder")
        for name in ["small", "folder"] {
            try disk.remove("\(folder)/\(name)")
            #expect(!disk.exists("\(folder)/\(name)") && !disk.isUnderWay)
        }
    }
}
