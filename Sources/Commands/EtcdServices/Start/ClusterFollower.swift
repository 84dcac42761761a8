import EtcdClient
import Logging

/// Keeps the directory's copy of one cluster current.
struct ClusterFollower: Sendable {
    /// A prefix full of foreign keys must not flood the log: this many are named for each page or batch.
    private static let maximumFlawsLogged = 10
    /// Members log each refusal, so a permission that is not needed is seldom tried.
    private static let pauseAfterDenial = Duration.seconds(60)

    let etcd: Etcd
    let origin: Directory.Origin
    let layouts: [Etcd.RegistryLayout]
    let server: ServicesServer

    /// Never returns. Its reads also let the client notice a frozen member, and move the watches away from it.
    func run() async {
        let probe = RestoreProbe(reading: Etcd.Bytes(layouts[0].root))
        var followers = layouts.indices.map { index in Task { await follow(index, probe) } }
        let observer = Task { await reportLostConnections() }
        defer { for task in followers + [observer] { task.cancel() } }
        let client = etcd.timingOut(after: Freshness.timeout)
        var lastRead = ContinuousClock.now
        repeat {
            var failure: String?
            do {
                if try await probe.findsRestore(in: client) { failure = "the cluster was restored" }
            } catch {
                failure = Self.reason(error)
            }
            let now = ContinuousClock.now
            let due = server.change(origin) { directory in
                directory[origin].freshness.read(failure: failure, after: now - lastRead)
                return directory[origin].freshness.takeLayoutsToList()
            }
            lastRead = now
            for index in due {
                followers[index].cancel()
                await followers[index].value
                followers[index] = Task { await follow(index, probe) }
            }
        } while (try? await Task.sleep(for: Freshness.interval)) != nil
    }

    /// A restore ends all connections, but may be over between two reads, or while one waits.
    private func reportLostConnections() async {
        var wasReady = false
        for await state in etcd.connectionStates {
            // States may be skipped, so `ready` after `ready` is a loss, too.
            if wasReady { server.change(origin) { $0[origin].freshness.read(failure: "the connection was lost") } }
            wasReady = state == .ready
        }
    }

    private func follow(_ index: Int, _ probe: RestoreProbe) async {
        let layout = layouts[index]
        var wasDenied = false
        repeat {
            do {
                for try await step in etcd.mirror(.prefix(layout.root)) {
                    probe.note(step)
                    let decoded = Directory.Step(step, in: layout)
                    report(server.change(origin) { $0.take(decoded, from: origin, layout: index) })
                }
            } catch EtcdError.permissionDenied where layout.isOfUnhealthy {
                if !exchange(&wasDenied, with: true) {
                    server.logger.warning(
                        "failing instances are not shown, for lack of permission",
                        metadata: ["cluster": "\(origin)", "prefix": "\(layout.root)"])
                }
                let none = Directory.Step(entries: [], beginsListing: true, endsListing: true)
                server.change(origin) { _ = $0.take(none, from: origin, layout: index) }
                try? await Task.sleep(for: Self.pauseAfterDenial)
            } catch {
                guard !Task.isCancelled else { return }
                let reason = "\(layout.root): \(Self.reason(error))"
                server.change(origin) { $0[origin].freshness.interrupted(layout: index, reason: reason) }
            }
        } while (try? await Task.sleep(for: Freshness.interval)) != nil
    }

    private static func reason(_ error: any Error) -> String { (error as? EtcdError)?.reasonOfSilence ?? "\(error)" }

    private func report(_ flaws: [(key: [UInt8], flaw: Entry.Flaw)]) {
        server.metrics.leftOut.add(flaws.count)
        for (key, flaw) in flaws.prefix(Self.maximumFlawsLogged) {
            server.logger.warning(
                "an entry is left out",
                metadata: [
                    "cluster": "\(origin)", "key": "\(Etcd.Bytes(Array(key.prefix(512))))",
                    "reason": "\(flaw.rawValue)",
                ])
        }
        guard flaws.count > Self.maximumFlawsLogged else { return }
        server.logger.warning(
            "more entries are left out",
            metadata: ["cluster": "\(origin)", "count": .stringConvertible(flaws.count - Self.maximumFlawsLogged)])
    }
}
