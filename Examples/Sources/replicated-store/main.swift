// A replicated key-value store on EtcdRaft and EtcdWriteAheadLog. docs/libraries/replicated-store.md explains it.
import Foundation
import NIOCore
import NIOHTTP1
import NIOPosix

func fail(_ text: String) -> Never {
    FileHandle.standardError.write(Data("\(text)\n".utf8))
    exit(1)
}

/// Starts a member on `loop`, which from then on is the only thread that touches it.
func start(_ arguments: [String], on loop: any EventLoop) throws {
    let usage = "usage: replicated-store new|join ID DIRECTORY ID=IP:PORT…"
    guard arguments.count > 3, ["new", "join"].contains(arguments[0]), let id = UInt64(arguments[1]) else {
        fail(usage)
    }
    var addresses: [UInt64: String] = [:]
    for parts in arguments[3...].map({ $0.split(separator: "=").map(String.init) }) {
        guard parts.count == 2, let id = UInt64(parts[0]), id > 0, socketAddress(parts[1]) != nil else { fail(usage) }
        addresses[id] = parts[1]
    }
    guard let address = addresses[id], let own = socketAddress(address) else {
        fail("member \(id) is not among the addresses")
    }
    let member = try Member(
        id: id, directory: arguments[2], addresses: addresses, joins: arguments[0] == "join",
        peers: Peers(loop: loop, ownAddress: address))
    let work = { do { try member.work() } catch { fail("\(error)") } }

    func tick() {
        guard !member.isRemoved else {
            member.log("was removed")
            exit(0)
        }
        member.tick()
        work()
        loop.assumeIsolated().scheduleTask(in: .milliseconds(100), tick)
    }
    tick()

    let routes = NIOLoopBound({ Routes(member, then: work) }, eventLoop: loop)
    ServerBootstrap(group: loop)
        .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
        .childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let pipeline = channel.pipeline.syncOperations
                try pipeline.configureHTTPServerPipeline()
                try pipeline.addHandlers(
                    NIOHTTPServerRequestAggregator(maxContentLength: Routes.largestBody), routes.value())
            }
        }
        .bind(to: own).whenFailure { fail("cannot listen: \($0)") }
}

MultiThreadedEventLoopGroup.withCurrentThreadAsEventLoop { loop in
    do { try start(Array(CommandLine.arguments.dropFirst()), on: loop) } catch { fail("\(error)") }
}
