/// A register that is read, written, and changed by compare-and-set: the smallest object worth checking.
package struct Register: SequentialObject {
    package enum Call: Hashable, Sendable {
        case read
        case write(Int)
        case compareAndSet(expected: Int, new: Int)
    }

    package enum Outcome: Hashable, Sendable {
        case value(Int)
        case written
        case swapped(Bool)
    }

    package let initialState: Int

    package init(initially value: Int = 0) {
        initialState = value
    }

    package func apply(_ call: Call, outcome: Outcome?, to state: Int) -> Int? {
        let (answer, next) = run(call, on: state)
        return outcome == nil || outcome == answer ? next : nil
    }

    package func isNeeded(_ call: Call, before next: Call) -> Bool {
        // A write hides everything before it.
        if case .write = next { return false }
        return call != .read
    }

    package func isObservation(_ call: Call, outcome: Outcome) -> Bool {
        call == .read || outcome == .swapped(false)
    }

    /// The answer that a single client would get, and the value afterwards.
    package func run(_ call: Call, on state: Int) -> (Outcome, Int) {
        switch call {
        case .read: (.value(state), state)
        case .write(let value): (.written, value)
        case .compareAndSet(let expected, let new):
            state == expected ? (.swapped(true), new) : (.swapped(false), state)
        }
    }
}
