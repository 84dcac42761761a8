import EtcdBudget
import EtcdConfiguration
import EtcdMachine
import EtcdRPC
import EtcdThreads
import NIOCore
import NIOPosix

/// The threads for work that would block an event loop. Each kind has its own, so that none waits behind another.
struct ThreadPools {
    private static let readerThreads = ThreadCounts.ofProcess.readers
    /// Each has 16 reads under way, behind which all others wait at the disk.
    private static let diskReaderThreads = max(1, readerThreads / 2)

    let readers = NIOThreadPool(numberOfThreads: readerThreads)
    let diskReaders = NIOThreadPool(numberOfThreads: diskReaderThreads)
    /// Fetch previous values and history for watchers, which may take many seconds.
    let watchReaders = JobQueue("etcd-history", threads: readerThreads)
    let prefetchers = JobQueue("etcd-prefetch", threads: readerThreads)
    let hashers = NIOThreadPool(numberOfThreads: 1)
    let passwords: PasswordPool

    init(_ configuration: MemberConfiguration, ledger: LoadLedger) {
        passwords = PasswordPool(
            cost: configuration.auth.bcryptCost, policy: LoadPolicy(rules: configuration.loadRules, ledger: ledger))
        for pool in [readers, diskReaders, hashers] { pool.start() }
    }

    func stop() async {
        try? await readers.shutdownGracefully()
        try? await diskReaders.shutdownGracefully()
        await watchReaders.stop()
        await prefetchers.stop()
        try? await hashers.shutdownGracefully()
        await passwords.shutDown()
    }
}
