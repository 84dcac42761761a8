/// The requests that clients made to a key-value store, with the answers and the times.
package struct History: Equatable, Sendable {
    package var operations: [HistoryOperation]

    package init(_ operations: [HistoryOperation] = []) {
        self.operations = operations
    }
}

/// One request of one client.
package struct HistoryOperation: Equatable, Sendable {
    /// The name of the client. A client makes one request at a time, but the checks do not depend on that.
    package var client: String
    /// When the request was made, in any unit, by one clock for all clients.
    package var invoked: Int64
    /// When the answer came; nil if none did. Not before `invoked`.
    package var returned: Int64?
    package var action: HistoryAction
    package var outcome: HistoryOutcome

    package init(
        client: String, invoked: Int64, returned: Int64?, action: HistoryAction, outcome: HistoryOutcome
    ) {
        self.client = client
        self.invoked = invoked
        self.returned = returned
        self.action = action
        self.outcome = outcome
    }
}

/// What was requested.
package enum HistoryAction: Equatable, Sendable {
    case access(Access)
    /// A read that any member answers from its own data. It is not linearizable, so only its revisions are checked.
    case serializableGet(key: String)
    /// Sets `key` to `new` if its value is `expected` (nil: if there is no such key).
    case compareAndSet(key: String, expected: String?, new: String)
    case transaction(Transaction)

    /// The action as a transaction; a single access is one without conditions.
    package var transaction: Transaction {
        switch self {
        case .access(let access): Transaction(then: [access])
        case .serializableGet(let key): Transaction(then: [.get(key: key)])
        case .compareAndSet(let key, let expected, let new):
            Transaction(
                conditions: [Condition(key: key, value: expected)], then: [.put(key: key, value: new)])
        case .transaction(let transaction): transaction
        }
    }
}

/// An access to one key.
package enum Access: Equatable, Sendable {
    case put(key: String, value: String)
    case get(key: String)
    case delete(key: String)

    package var key: String {
        switch self {
        case .put(let key, _), .get(let key), .delete(let key): key
        }
    }
}

/// The condition that a key has a value or, if that is nil, that there is no such key.
package struct Condition: Equatable, Sendable {
    package var key: String
    package var value: String?

    package init(key: String, value: String?) {
        self.key = key
        self.value = value
    }
}

/// Accesses done together: `then` when all conditions hold, `otherwise` when one does not.
package struct Transaction: Equatable, Sendable {
    package var conditions: [Condition]
    package var then: [Access]
    package var otherwise: [Access]

    package init(conditions: [Condition] = [], then: [Access] = [], otherwise: [Access] = []) {
        self.conditions = conditions
        self.then = then
        self.otherwise = otherwise
    }

    /// All keys that it reads, compares or changes.
    package var keys: [String] {
        conditions.map(\.key) + (then + otherwise).map(\.key)
    }
}

/// What the client knows about the outcome.
package enum HistoryOutcome: Equatable, Sendable {
    /// The request may have been done or not: there was a timeout, or the connection was lost.
    case unknown
    /// The request was not done and never will be.
    case failed
    case completed(Completion)
}

/// The answer to a request that was done.
package struct Completion: Equatable, Sendable {
    /// Whether the conditions held.
    package var succeeded: Bool
    /// One for each access that was done.
    package var results: [AccessResult]
    /// The store's revision that the answer named.
    package var revision: Int64?

    package init(succeeded: Bool = true, results: [AccessResult] = [], revision: Int64? = nil) {
        self.succeeded = succeeded
        self.results = results
        self.revision = revision
    }
}

/// The answer to one access.
package enum AccessResult: Equatable, Sendable {
    case put
    /// The value, nil when there was no such key, and the revision of the key's last change where it is known.
    case value(String?, modRevision: Int64?)
    /// How many keys were deleted.
    case deleted(Int)
}
