import EtcdInvariants
import EtcdRaft
import EtcdRaftMessages

/// Tells Raft what the log has on disk. A leader's snapshot counts only once the state machine has installed it, and so do the orders
/// after it.
extension Consensus {
    /// The log has written `orders` together.
    package func appended(_ orders: [Message], now: Int64) {
        logWrites.written(orders, now: now)
        for var order in orders {
            guard order.hasSnapshot || !behindSnapshot.isEmpty else {
                store(order)
                continue
            }
            // The responses to other members say only what is on disk, and their quorum must not wait for this member's store.
            route(order.responses.filter { $0.to != settings.memberID })
            order.responses.removeAll { $0.to != settings.memberID }
            behindSnapshot.append(order)
            if behindSnapshot.count == 1 { askForInstallation() }
        }
    }

    private func askForInstallation() {
        if let snapshot = behindSnapshot.first?.snapshot { report.news.append(.install(snapshot)) }
    }

    /// The state machine has installed the snapshot that it was last asked to.
    func snapshotInstalled() {
        guard let snapshot = behindSnapshot.first?.snapshot, (try? log.applySnapshot(snapshot)) != nil else {
            invariantFailure("the state machine has installed a snapshot that Raft does not wait for")
        }
        archive?.forget(through: .max)
        lineageGuard = LineageGuard()
        repeat { store(behindSnapshot.removeFirst()) } while behindSnapshot.first?.hasSnapshot == false
        askForInstallation()
    }

    private func store(_ order: Message) {
        if !order.entries.isEmpty { log.append(order.entries) }
        if order.term != 0 { log.setHardState(HardState(term: order.term, vote: order.vote, commit: order.commit)) }
        route(order.responses)
    }
}
