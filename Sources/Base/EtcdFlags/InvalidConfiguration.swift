/// A configuration that the member cannot run with: everything that is wrong with it, a line for each mistake.
package struct InvalidConfiguration: Error, Equatable, CustomStringConvertible {
    /// One thing that is wrong.
    package struct Mistake: Equatable, Sendable {
        /// What is wrong, in etcd's words where it has some.
        package var text: String
        /// Whether the command line itself cannot be understood, which etcd answers with its usage text.
        package var isUsage: Bool
    }

    package var mistakes: [Mistake]

    /// The mistakes' texts, one a line.
    package var description: String { mistakes.map(\.text).joined(separator: "\n") }

    /// Whether the command line itself cannot be understood.
    package var isUsage: Bool { mistakes.contains(where: \.isUsage) }

    /// The exit code of a process that cannot start because of it: 2 as Go's flag package has it, or 1.
    package var exitCode: Int32 { isUsage ? 2 : 1 }

    /// An error that reads `description`.
    package init(_ description: String) {
        mistakes = [Mistake(text: description, isUsage: false)]
    }

    package init(_ mistakes: [Mistake]) {
        self.mistakes = mistakes
    }
}
