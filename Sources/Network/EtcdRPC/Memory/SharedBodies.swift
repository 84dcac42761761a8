import Synchronization

/// Counts an array that many streams send, such as an event for many watchers, once: until the last stream has sent it.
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

    func use(_ bytes: [UInt8]) -> Use {
        let count = budget.capped(bytes.count)
        entries.withLock { $0[Self.address(of: bytes), default: Entry(claim: budget.adopt(count, for: 0))].uses += 1 }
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
