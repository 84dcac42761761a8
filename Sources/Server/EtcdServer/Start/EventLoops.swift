import EtcdConfiguration
import NIOCore
import NIOPosix

extension MemberConfiguration {
    /// Starts the event loops. By default one core is left to the member's own thread, which every write passes through.
    func makeEventLoops() -> MultiThreadedEventLoopGroup {
        MultiThreadedEventLoopGroup(numberOfThreads: eventLoops > 0 ? eventLoops : max(1, System.coreCount - 1))
    }
}
