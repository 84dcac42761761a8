internal import Synchronization

/// Which keys of a session are in use by one of its tasks. The cluster cannot tell these tasks apart, so they take turns here.
final class Claims: Sendable {
    private struct Waiter {
        let latch = Latch<Void>()
        /// Whether it wants the key, and not only to know that it is free.
        let takes: Bool
    }

    private struct Claim {
        /// The revision at which the key was created, once that is known.
        var revision: Int?
        /// Whether the key has won an election and has not begun to resign.
        var leads = false
        var waiters: ArraySlice<Waiter> = []
    }

    private let claims = Mutex<[Bytes: Claim]>([:])

    /// Claims `key` if nobody has.
    func tryClaim(_ key: Bytes) -> Bool {
        claims.withLock { claims in
            guard claims[key] == nil else { return false }
            claims[key] = Claim()
            return true
        }
    }

    /// Claims `key` after all who asked before.
    func claim(_ key: Bytes) async throws { try await wait(Waiter(takes: true), for: key) }

    /// Returns when all who have asked for `key` so far have released it.
    func waitUntilFree(_ key: Bytes) async throws { try await wait(Waiter(takes: false), for: key) }

    private func wait(_ waiter: Waiter, for key: Bytes) async throws {
        let isFree = claims.withLock { claims in
            if claims[key]?.waiters.append(waiter) != nil { return false }
            if waiter.takes { claims[key] = Claim() }
            return true
        }
        guard !isFree else { return }
        do {
            try await waiter.latch.wait()
        } catch {
            let wasWaiting = claims.withLock { claims in
                guard let place = claims[key]?.waiters.firstIndex(where: { $0.latch === waiter.latch }) else {
                    return false
                }
                claims[key]?.waiters.remove(at: place)
                return true
            }
            if waiter.takes, !wasWaiting { release(key) }
            throw error
        }
    }

    /// Notes that the claim is about the key that was created at `revision`.
    func bind(_ key: Bytes, to revision: Int) { claims.withLock { $0[key]?.revision = revision } }

    /// Notes whether the key that was created at `revision` leads an election.
    func setLeads(_ leads: Bool, _ key: Bytes, revision: Int) {
        claims.withLock { if $0[key]?.revision == revision { $0[key]?.leads = leads } }
    }

    /// The revision at which `key` was created, if it leads an election.
    func leadingRevision(of key: Bytes) -> Int? { claims.withLock { $0[key]?.leads == true ? $0[key]?.revision : nil } }

    /// Hands `key` to the next who waits, if the claim is bound to `revision`. So a second release does not end a later claim.
    func release(_ key: Bytes, revision: Int? = nil) {
        let woken = claims.withLock { claims -> [Waiter] in
            guard claims[key]?.revision == revision, var rest = claims.removeValue(forKey: key)?.waiters else {
                return []
            }
            var woken: [Waiter] = []
            while let next = rest.popFirst() {
                woken.append(next)
                guard next.takes else { continue }
                claims[key] = Claim(waiters: rest)
                break
            }
            return woken
        }
        for waiter in woken { waiter.latch.open(()) }
    }
}
