/// An object as a single client would see it. A concurrent history is linearizable when its operations can be put in
/// one order that this object allows and in which an operation that ended before another began also comes before it
/// (Herlihy and Wing, 1990).
package protocol SequentialObject {
    /// All that the object remembers. Two equal states always behave alike.
    associatedtype State: Hashable
    /// What a client requests.
    associatedtype Call
    /// What a client gets as the answer.
    associatedtype Outcome

    /// The state before the first call.
    var initialState: State { get }

    /// The state after `call`, or nil when the object in `state` would not have answered `outcome`. Without an outcome
    /// (the client never got one) there always is a next state, which may be the same.
    func apply(_ call: Call, outcome: Outcome?, to state: State) -> State?

    /// Whether `call`, without an outcome, may have to come before `next` in an order. False promises that an order
    /// with `call` directly before `next` is also valid with `call` directly after `next`, or without it. True is
    /// always safe, but false saves the search a lot of work where it applies.
    func isNeeded(_ call: Call, before next: Call) -> Bool

    /// Whether a call with this outcome never changes the state. Such a call is placed as soon as it can be. False is
    /// always safe.
    func isObservation(_ call: Call, outcome: Outcome) -> Bool
}

extension SequentialObject {
    package func isNeeded(_ call: Call, before next: Call) -> Bool { true }

    package func isObservation(_ call: Call, outcome: Outcome) -> Bool { false }
}

/// A call with the time at which it was made and the time at which its outcome was known.
package struct TimedCall<Object: SequentialObject> {
    /// What was requested.
    package var call: Object.Call
    /// What was answered; nil when that is unknown, so that the call took effect at some time after it was made or never.
    package var outcome: Object.Outcome?
    /// When the call was made, in any unit.
    package var invoked: Int64
    /// When the answer came, not before `invoked`. Without an outcome it has no meaning.
    package var returned: Int64
    /// A guess at the place in the order: calls with lower ranks are tried first. It is never trusted.
    package var rank: Int64

    package init(
        _ call: Object.Call, outcome: Object.Outcome?, invoked: Int64, returned: Int64, rank: Int64 = .max
    ) {
        self.call = call
        self.outcome = outcome
        self.invoked = invoked
        self.returned = returned
        self.rank = rank
    }
}

extension TimedCall: Sendable where Object.Call: Sendable, Object.Outcome: Sendable {}
