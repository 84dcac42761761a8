/// Carries out a transcript and compares the outputs with those that it expects.
///
/// Transcripts are the test files of etcd's Raft library. `Transcript` reads one, and `TranscriptGroup` runs its
/// commands on a group of members in memory.
package struct Replay {
    /// A command whose output differs.
    package struct Difference {
        /// The command's line in the file.
        package var line: Int
        package var command: String
        package var expected: [String]
        package var actual: [String]

        /// The outputs' lines, those that differ marked, from the first difference on.
        package var summary: String {
            let same = zip(expected, actual).prefix { $0 == $1 }.count
            let missing = expected.dropFirst(same).prefix(Difference.shownLines).map { "  - \($0)\n" }
            let surplus = actual.dropFirst(same).prefix(Difference.shownLines).map { "  + \($0)\n" }
            return "line \(line): \(command): output differs after \(same) lines\n" + (missing + surplus).joined()
        }

        private static let shownLines = 12
    }

    package private(set) var differences: [Difference] = []
    /// The file with the outputs as they are now.
    package let rewritten: String

    /// Carries out the transcript with `text`.
    package init(_ text: String) throws {
        let transcript = try Transcript(text)
        let group = TranscriptGroup()
        var outputs: [[String]] = []
        for step in transcript.steps {
            let output = group.run(step)
            outputs.append(output)
            if output != step.expected {
                differences.append(
                    Difference(line: step.line, command: step.command.name, expected: step.expected, actual: output))
            }
        }
        rewritten = transcript.text(with: outputs)
    }
}
