import EtcdBackend
import EtcdDisk
import Testing

/// The file that a defragmentation has replaced is shortened once it is unused. Whoever still read it would end by SIGBUS.
@Suite struct RetiredFileTests {
    @Test(arguments: [false, true], 0...2)
    func readersOfAnyStateKeepTheFile(isSnapshot: Bool, laterCommits: Int) throws {
        let backend = try Backend(disk: MemoryDisk(), path: "db")
        var readers: [Any] = []
        readers.append(isSnapshot ? try backend.snapshot() : backend.view())
        for number in 0..<laterCommits {
            backend.put(.meta, [1], [UInt8(number)])
            try backend.commitNow()
        }
        let defragmentation = backend.beginDefragmentation()
        while try defragmentation.step() == .copying {}
        var retired = backend.finishDefragmentation(defragmentation)
        let whileRead = retired.isUnused()
        readers.removeAll()
        let afterwards = retired.isUnused()
        #expect(!whileRead && afterwards)
    }
}
