import EtcdBudget
import Synchronization

/// `Holders` for all threads: it takes memory from the connections that they name, until there is no more need.
final class Evictor: Sendable {
    private struct State {
        var holders: Holders
        var detectors: [UInt64: StallDetector] = [:]
    }

    let ledger: LoadLedger
    private let pressure: @Sendable () -> Holders.Pressure
    private let state: Mutex<State>

    init(_ policy: LoadPolicy, pressure: @escaping @Sendable () -> Holders.Pressure) {
        (ledger, self.pressure) = (policy.ledger, pressure)
        state = Mutex(State(holders: Holders(rules: policy.rules)))
    }

    func note(_ holding: Holders.Holding, of detector: StallDetector) {
        let isEmpty = holding == Holders.Holding()
        state.withLock { state in
            state.holders.note(holding, of: detector.connection)
            state.detectors[detector.connection] = isEmpty ? nil : detector
        }
        if !isEmpty { evictNext() }
    }

    private func evictNext() {
        let pressure = pressure()
        let loser = state.withLock { state -> (detector: StallDetector, rule: LoadRule)? in
            guard let (connection, rule) = state.holders.nextLoser(under: pressure) else { return nil }
            return state.detectors.removeValue(forKey: connection).map { ($0, rule) }
        }
        guard let (detector, rule) = loser else { return }
        detector.eventLoop.execute { [self] in
            detector.evict(by: rule)
            // The memory comes back when the connection has been flushed, at the end of this turn.
            detector.eventLoop.execute { [self] in
                state.withLock { $0.holders.noteLoss() }
                evictNext()
            }
        }
    }
}
