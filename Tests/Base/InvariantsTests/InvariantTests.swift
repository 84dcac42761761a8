import EtcdInvariants
import Glibc
import Testing

@Suite struct InvariantTests {
    @Test func whatHoldsSaysNothing() {
        invariant(1 + 1 == 2, "never made: \(Issue.record("the reason was made although nothing is broken"))")
    }

    @Test func theProcessEndsWithTheReason() async throws {
        let result = try await #require(
            processExitsWith: .failure, observing: [\.standardErrorContent]
        ) {
            LastWords.go(to: { say("the log hears: \($0)\n") })
            let index = 7
            invariant(index < 7, "entry \(index) is behind the log's end")
        }
        let text = String(decoding: result.standardErrorContent, as: UTF8.self)
        // The line's number is that of the test's code or of what its macro makes of it.
        let heard = /the log hears: InvariantsTests\/InvariantTests.swift:\d+: entry 7 is behind the log's end/
        #expect(text.contains(heard))
        #expect(text.contains("Fatal error: entry 7 is behind the log's end"))
    }

    @Test func aListenerThatBreaksARuleItselfIsNotCalledAgain() async throws {
        let result = try await #require(
            processExitsWith: .failure, observing: [\.standardErrorContent]
        ) {
            LastWords.go(to: { invariantFailure("heard \($0)") })
            invariantFailure("the first")
        }
        let text = String(decoding: result.standardErrorContent, as: UTF8.self)
        #expect(text.contains("the first"))
    }
}

/// Writes to standard error without C's variable of that name, which any thread may change.
private func say(_ text: String) {
    let bytes = Array(text.utf8)
    _ = write(STDERR_FILENO, bytes, bytes.count)
}
