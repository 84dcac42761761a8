import TestSupport
import Testing

@testable import EtcdCommandLine

@Suite struct TextTests {
    /// Keys and values given as arguments need not be text. They must arrive as they are.
    @Test func anyBytesSurviveAsText() {
        var generator = SplitMix64(seed: 1)
        let seeds: [[UInt8]] = [
            [], Array("grüße".utf8), [0xFF], [0xC3], [0xC3, 0xA4, 0x80], [0xF4, 0x8F, 0xB8, 0x80],
            [0xF4, 0x90, 0x80, 0x80],
            Array("\u{10FE80}\u{10FEFF}\u{10FF00}".utf8), [0xED, 0xA0, 0x80], [0xE2, 0x82],
        ]
        for bytes in seeds { #expect(RawText.bytes(RawText.decode(bytes)) == bytes) }
        for _ in 0..<2_000 {
            let bytes = (0..<Int.random(in: 0...12, using: &generator)).map { _ in
                // Many that begin a character, so that there are whole and broken ones.
                Bool.random(using: &generator)
                    ? UInt8.random(in: 0...255, using: &generator)
                    : [0xF4, 0x8F, 0xB8, 0xBA, 0x80, 0x41][Int.random(in: 0..<6, using: &generator)]
            }
            #expect(RawText.bytes(RawText.decode(bytes)) == bytes)
        }
    }

    @Test(arguments: [
        (0, "0 B"), (9, "9 B"), (999, "999 B"), (1_000, "1.0 kB"), (20_480, "20 kB"), (1_048_576, "1.0 MB"),
        (9_950, "10 kB"), (2_147_483_648, "2.1 GB"),
    ])
    func sizes(bytes: Int, expected: String) { #expect(NumberText.size(bytes) == expected) }

    @Test(arguments: [
        (0.0, 4, "0.0000"), (1.23456, 4, "1.2346"), (12, 0, "12"), (-0.5, 1, "-0.5"), (0.00004, 4, "0.0000"),
    ])
    func decimals(number: Double, digits: Int, expected: String) {
        #expect(NumberText.fixed(number, digits: digits) == expected)
    }

    @Test func tablesHaveCentredHeadingsAndTheRestAtTheRight() {
        let table = Table(["id", "is_leader"], [["1", "true"], ["12345", "false"]])
        #expect(
            table.drawn == """
                ┌───────┬───────────┐
                │  ID   │ IS LEADER │
                ├───────┼───────────┤
                │     1 │      true │
                │ 12345 │     false │
                └───────┴───────────┘

                """)
        #expect(table.lines == ["1, true", "12345, false"])
    }

    @Test func progressSaysWhatIsLeft() {
        func text(_ done: Int, _ total: Int?, after seconds: Int) -> String {
            ProgressLine.text(done, of: total, after: .seconds(seconds)) { "\($0) keys" }
        }
        #expect(text(10, nil, after: 5) == "10 keys")
        #expect(text(25, 100, after: 10) == "25 keys of 100 keys (25 %), 31s left")
        #expect(text(25, 100, after: 0) == "25 keys of 100 keys (25 %)")
        #expect(text(100, 100, after: 10) == "100 keys of 100 keys (100 %)")
    }
}

@Suite struct TerminalTextTests {
    @Test(arguments: [
        ("ä\t€\r\n😀\n", "ä\t€\r\n😀\n"), ("\u{1B}[2J\u{07}\u{0}", #"\x1b[2J\x07\x00"#), ("a\rb\r", #"a\x0db\x0d"#),
        ("\u{7F}\u{9B}", #"\u007f\u009b"#),
    ])
    func controlsAreEscaped(text: String, expected: String) {
        #expect(TerminalText.escaped(text.utf8) == Array(expected.utf8))
    }

    @Test func binaryDataLosesOnlyItsCommands() {
        let found = TerminalText.withoutCommands([0x08, 0x93, 0x1B, 0x5B, 0xC2, 0x9B, 0xC2, 0xA4])
        #expect(found == [0x08, 0x93] + Array(#"\x1b[\xc2"#.utf8) + [0x9B, 0xC2, 0xA4])
    }

    @Test func whatIsNotUTF8IsEscaped() {
        #expect(TerminalText.escaped([0x9B, 0xC3, 0x1B, 0xE2, 0x82]) == Array(#"\x9b\xc3\x1b\xe2\x82"#.utf8))
    }
}
