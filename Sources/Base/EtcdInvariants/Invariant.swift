import Synchronization

/// Checks a condition that the code relies on. When it does not hold, the process ends with `reason`, in release
/// builds, too.
///
/// Use it only for a condition that no message, file or user can violate. Everything else is an error that must be
/// thrown or reported.
@inlinable
public func invariant(
    _ holds: @autoclosure () -> Bool, _ reason: @autoclosure () -> String, file: StaticString = #fileID,
    line: UInt = #line
) {
    guard holds() else { invariantFailure(reason(), file: file, line: line) }
}

/// Ends the process at a place that the code relies on never reaching. `reason` goes to ``LastWords`` and to standard
/// error.
@inline(never)
public func invariantFailure(_ reason: String, file: StaticString = #fileID, line: UInt = #line) -> Never {
    LastWords.tell("\(file):\(line): \(reason)")
    fatalError(reason, file: file, line: line)
}

/// Where the reason for the process's end goes besides standard error: the log.
public enum LastWords {
    private static let listener = Mutex<(@Sendable (String) -> Void)?>(nil)

    /// From now on `listener` is called with the reason, on the thread that ends the process. It must return only when
    /// the reason is written, or cannot be.
    public static func go(to listener: @escaping @Sendable (String) -> Void) {
        self.listener.withLock { $0 = listener }
    }

    /// Reports only the first reason, because the listener may itself violate an invariant.
    fileprivate static func tell(_ reason: String) {
        let first = listener.withLock { listener in
            defer { listener = nil }
            return listener
        }
        first?(reason)
    }
}
