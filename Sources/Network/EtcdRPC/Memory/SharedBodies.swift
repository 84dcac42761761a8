import Synchronization

/// Counts an array that many streams send, such as an event for many watchers, once: for the connection that queued it
/// first, until the last stream has sent it.
///
/// Events cannot wait for memory, so they have some of their own. Only those beyond it take that of other responses.
final class SharedBodies: Sendable {
    private struct Entry {
        var uses = 0
        /// Nil within the events' own memory.
        let claim: SharedBudget.Claim?
    }

    private struct State {
        var entries: [UInt: Entry] = [:]
        var ownBytes = 0
    }

    /// The events' own memory is so many times the budget: enough for a large value to each of some thousand watchers that resume.
    private static let ownBudgets = 4

    /// One stream's use of a body. It keeps the array, so that no other gets its address.
    final class Use {
        let bytes: [UInt8]
        private let bodies: SharedBodies

        fileprivate init(_ bytes: [UInt8], of bodies: SharedBodies) {
            self.bytes = bytes
            self.bodies = bodies
        }

        deinit { bodies.endUse(of: bytes) }
    }

    private let budget: SharedBudget
    private let state = Mutex(State())

    init(in budget: SharedBudget) { self.budget = budget }

    func use(_ bytes: [UInt8], for connection: UInt64) -> Use {
        let address = Self.address(of: bytes)
        state.withLock {
            if $0.entries[address] == nil {
                let isOwn = $0.ownBytes / Self.ownBudgets < budget.limit
                if isOwn { $0.ownBytes += bytes.count }
                $0.entries[address] = Entry(claim: isOwn ? nil : budget.adopt(bytes.count, for: connection))
            }
            $0.entries[address]?.uses += 1
        }
        return Use(bytes, of: self)
    }

    private func endUse(of bytes: [UInt8]) {
        let address = Self.address(of: bytes)
        state.withLock {
            $0.entries[address]?.uses -= 1
            guard $0.entries[address]?.uses == 0, let entry = $0.entries.removeValue(forKey: address) else { return }
            if entry.claim == nil { $0.ownBytes -= bytes.count }
        }
    }

    private static func address(of bytes: [UInt8]) -> UInt {
        bytes.withUnsafeBytes { UInt(bitPattern: $0.baseAddress) }
    }
}
