/// A finished unit of work, as it is reported to a collector.
package struct Span: Sendable, Equatable {
    /// What kind of work it is.
    package enum Kind: UInt64, Sendable {
        /// A part of something that this process does.
        case `internal` = 1
        /// The handling of a call.
        case server = 2
    }

    /// The value of an attribute.
    package enum Value: Sendable, Equatable {
        case text(String)
        case number(Int64)
        case flag(Bool)
    }

    /// The trace, this span, and whether it is recorded.
    package var context: TraceContext
    /// The span that this one is a part of; 0 for none.
    package var parent: UInt64
    package var name: String
    package var kind: Kind
    /// In nanoseconds of Unix time.
    package var start: UInt64
    package var end: UInt64
    package var attributes: [(key: String, value: Value)]
    /// Whether the work failed.
    package var isError: Bool

    package init(
        context: TraceContext, parent: UInt64, name: String, kind: Kind, start: UInt64, end: UInt64,
        attributes: [(key: String, value: Value)] = [], isError: Bool = false
    ) {
        self.context = context
        self.parent = parent
        self.name = name
        self.kind = kind
        self.start = start
        self.end = end
        self.attributes = attributes
        self.isError = isError
    }

    package static func == (left: Span, right: Span) -> Bool {
        left.context == right.context && left.parent == right.parent && left.name == right.name
            && left.kind == right.kind && left.start == right.start && left.end == right.end
            && left.isError == right.isError && left.attributes.elementsEqual(right.attributes) { $0 == $1 }
    }
}
