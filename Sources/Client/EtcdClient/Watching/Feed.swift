internal import Synchronization

/// Passes elements from the event loop to consumers. Each element goes to one of them.
final class Feed<Element: Sendable>: Sendable {
    private struct State {
        var elements: [(element: Element, cost: Int)] = []
        /// The first element that has not been taken.
        var first = 0
        var cost = 0
        var waiters: [UnsafeContinuation<Element?, any Error>] = []
        var end: Result<Void, any Error>?
        /// Called once, when the consumer has drained most of the buffer.
        var relief: (@Sendable () -> Void)?
    }

    private let state = Mutex(State())
    private let limit: Int

    /// A feed that is overfull when the elements in it cost `limit`.
    init(limit: Int = .max) {
        self.limit = limit
    }

    /// Adds an element, replacing all that have not been consumed.
    func replace(_ element: Element) {
        state.withLock { state in
            state.elements = []
            state.first = 0
            state.cost = 0
        }
        _ = push(element)
    }

    /// Adds an element. Returns whether the feed is overfull; then `relief` will be called when there is room again.
    func push(_ element: Element, cost: Int = 1, relief: (@Sendable () -> Void)? = nil) -> Bool {
        let (waiter, isOverfull) = state.withLock { state -> (UnsafeContinuation<Element?, any Error>?, Bool) in
            guard state.end == nil else { return (nil, false) }
            if !state.waiters.isEmpty { return (state.waiters.removeFirst(), false) }
            state.elements.append((element, cost))
            state.cost += cost
            guard state.cost >= limit, let relief else { return (nil, false) }
            state.relief = relief
            return (nil, true)
        }
        waiter?.resume(returning: element)
        return isOverfull
    }

    /// Ends the feed after the buffered elements.
    func finish(_ result: Result<Void, any Error> = .success(())) {
        let waiters = state.withLock { state -> [UnsafeContinuation<Element?, any Error>] in
            guard state.end == nil else { return [] }
            state.end = result
            defer { state.waiters = [] }
            return state.waiters
        }
        for waiter in waiters { waiter.resume(with: result.map { nil }) }
    }

    /// The next element, or nil at the end.
    func next() async throws -> Element? {
        try await withTaskCancellationHandler {
            try await withUnsafeThrowingContinuation { continuation in
                let (result, relief) = state.withLock { take(from: &$0, or: continuation) }
                if let result { continuation.resume(with: result) }
                relief?()
            }
        } onCancel: {
            finish(.failure(CancellationError()))
        }
    }

    private func take(
        from state: inout State, or waiter: UnsafeContinuation<Element?, any Error>
    ) -> (Result<Element?, any Error>?, (@Sendable () -> Void)?) {
        guard state.first < state.elements.count else {
            if let end = state.end { return (end.map { nil }, nil) }
            state.waiters.append(waiter)
            return (nil, nil)
        }
        let (element, cost) = state.elements[state.first]
        state.first += 1
        state.cost -= cost
        // Moving the rest to the front costs little if it is done rarely.
        if state.first * 2 >= state.elements.count {
            state.elements.removeFirst(state.first)
            state.first = 0
        }
        guard state.cost <= limit / 4 else { return (.success(element), nil) }
        defer { state.relief = nil }
        return (.success(element), state.relief)
    }
}
