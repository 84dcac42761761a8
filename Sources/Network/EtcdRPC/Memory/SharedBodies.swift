import Synchronization

/// Counts an array that many streams send, such as an event for many watchers, once: for the connection that queued it
/// first, until the last stream has sent it.
final class SharedBodies: Sendable {
    private struct Entry {
        var uses = 0
        let claim: SharedBudget.Claim
    }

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
    private let entries = Mutex<[UInt: Entry]>([:])

    init(in budget: SharedBudget) { self.budget = budget }

    func use(_ bytes: [UInt8], for connection: UInt64) -> Use {
        // One event can have a whole store's values, and must not stop all other responses while it is read.
        let counted = min(bytes.count, budget.limit / 4)
        entries.withLock {
            $0[Self.address(of: bytes), default: Entry(claim: budget.adopt(counted, for: connection))].uses += 1
        }
        return Use(bytes, of: self)
    }

    private func endUse(of bytes: [UInt8]) {
        let address = Self.address(of: bytes)
        entries.withLock {
            $0[address]?.uses -= 1
            if $0[address]?.uses == 0 { $0[address] = nil }
        }
    }

    private static func address(of bytes: [UInt8]) -> UInt {
        bytes.withUnsafeBytes { UInt(bitPattern: $0.baseAddress) }
    }
}
