import Testing

@testable import etcdctl

@Suite struct LineEditorTests {
    /// What is typed, what is seen then with `|` at the cursor, and what the last key asked for.
    private static func type(_ keys: String, history: [String] = []) -> (text: String, action: LineEditor.Action?) {
        var editor = LineEditor(history: history)
        var action: LineEditor.Action?
        for byte in keys.utf8 { action = editor.take(byte) }
        var text = editor.text
        text.insert("|", at: editor.cursor)
        return (String(text), action)
    }

    @Test(arguments: [
        ("get ä", "get ä|"), ("get\u{7F}\u{7F}", "g|"), ("abc\u{1B}[D\u{1B}[DX", "aX|bc"), ("abc\u{01}X", "X|abc"),
        ("abc\u{01}\u{05}X", "abcX|"), ("get key\u{17}", "get |"), ("get key\u{15}", "|"), ("abc\u{02}\u{0B}", "ab|"),
        ("abc\u{1B}[H\u{1B}[3~", "|bc"), ("abc\u{1B}[1~x\u{1B}[4~y", "xabcy|"), ("\u{1B}[A", "get b|"),
        ("x\u{1B}[A\u{1B}[A", "get a|"),
        ("x\u{1B}[A\u{1B}[A\u{1B}[A\u{1B}[B\u{1B}[B", "x|"), ("\u{1B}[Za", "a|"),
    ])
    func editing(keys: String, expected: String) {
        #expect(Self.type(keys, history: ["get a", "get b"]).text == expected)
    }

    @Test func keysThatAskForSomething() {
        #expect(Self.type("get a\r").action == .enter("get a"))
        #expect(Self.type("get a\t").action == .complete("get a"))
        #expect(Self.type("get\u{03}").action == .cancel)
        #expect(Self.type("\u{04}").action == .end)
        #expect(Self.type("a\u{04}").action == .redraw)
        #expect(Self.type("\u{0C}").action == .clear)
    }

    /// Passwords do not belong in a file, and neither does what begins with a space.
    @Test(arguments: [
        ("get a", true), (" get a", false), ("user add anna:secret", false), ("get a --user root:pw", false),
        ("user passwd anna", false), ("user list", true),
    ])
    func history(line: String, isKept: Bool) { #expect(LineEditor.isKept(line) == isKept) }
}

@Suite struct TreeTests {
    private static func tree(_ keys: [String], depth: Int = .max) -> String {
        var lines: [String] = []
        Tree.draw(keys.map { Array($0.utf8) }, depth: depth) { lines.append($0) }
        return lines.joined(separator: "\n")
    }

    @Test func eachKeyIsOneLineOfText() {
        #expect(Self.tree(["a\nb", "c\u{1B}[2J"]) == #"├── "a\nb""# + "\n" + #"└── "c\x1b[2J""#)
        #expect(Self.tree(["cafe\u{301}", "caf\u{E9}"]).split(separator: "\n").count == 2)
        let deep = String(repeating: "/", count: 100_000)
        #expect(Self.tree([deep, deep + "a", deep + "b"]) == "└── \(deep)\n    ├── a\n    └── b")
    }

    @Test func pagesFollowTheSizeOfValues() {
        #expect(Listings.page(after: 10, largest: 100) == 20)
        #expect(Listings.page(after: 4_000, largest: 100) == 5_000)
        #expect(Listings.page(after: 4_000, largest: 1 << 20) == 16)
        #expect(Listings.page(after: 10, largest: 100 << 20) == 1)
    }

    /// Whatever a key holds, the completed line names that key and nothing else.
    @Test(arguments: ["k a", "k\"", "k'", "k\\n", "k\n", "k\u{1B}]0;x\u{07}", "k \u{301}", "k --prefix", "kä"])
    func completedKeysAreOneWord(key: String) throws {
        var editor = LineEditor()
        editor.insert("del 'k")
        let (words, typed) = try #require(Words.splitUnfinished("del 'k"))
        #expect(words == ["del", "k"])
        editor.replace(typed, with: try #require(KeyCompletion.replacement(for: "k", among: [key])))
        #expect(try Words.split(String(editor.text)) == ["del", key])
        let folder = try #require(KeyCompletion.replacement(for: "k", among: [key + "/"]))
        #expect(Words.splitUnfinished("del " + folder)?.words == ["del", key + "/"])
    }

    @Test func foldersFollowFromSlashes() {
        let keys = ["/a", "/a/b/c", "/a/b/d", "/a/e", "/f/g/h", "x"]
        #expect(
            Self.tree(keys) == """
                ├── /
                │   ├── a
                │   ├── a/
                │   │   ├── b/
                │   │   │   ├── c
                │   │   │   └── d
                │   │   └── e
                │   └── f/g/h
                └── x
                """)
        #expect(
            Self.tree(keys, depth: 2) == """
                ├── /
                │   ├── a
                │   ├── a/ (3 keys)
                │   └── f/g/h
                └── x
                """)
    }

    /// Keys are completed like the names of files.
    @Test func completionStopsAtASlash() {
        let keys = ["/users/anna/name", "/users/anna/mail", "/users/ben/name", "/users2"]
        #expect(KeyCompletion.names(keys, after: "/us") == ["/users/", "/users2"])
        #expect(KeyCompletion.names(Array(keys[..<3]), after: "/users/") == ["/users/anna/", "/users/ben/"])
        #expect(
            KeyCompletion.names(Array(keys[..<2]), after: "/users/anna/") == ["/users/anna/name", "/users/anna/mail"])
    }
}

@Suite struct LoadReportTests {
    @Test func theReportIsThatOfEtcdsBenchmark() {
        var report = LoadReport()
        for number in 1...100 { report.add(.init(start: 0, end: Double(number) / 100)) }
        report.add(failure: "etcdserver: request timed out")
        report.seconds = 2
        let text = report.text { "\(Double(Int($0 * 10_000)) / 10_000)" }
        #expect(text.hasPrefix("\nSummary:\n  Total:\t2.0 secs.\n  Slowest:\t1.0 secs.\n  Fastest:\t0.01 secs.\n"))
        #expect(text.contains("  Requests/sec:\t50.0\n"))
        #expect(text.contains("\nLatency distribution:\n  10% in 0.11 secs.\n  25% in 0.26 secs.\n"))
        #expect(text.contains("  99% in 1.0 secs.\n"))
        #expect(text.hasSuffix("\nError distribution:\n  [1]\tetcdserver: request timed out\n"))
    }

    /// Keys are numbers as Go's encoder writes them, filled up with zeros.
    @Test(arguments: [(0, [0, 0] as [UInt8]), (1, [2, 0]), (63, [126, 0]), (64, [128, 1]), (300, [0xD8, 4])])
    func keyNames(number: Int, expected: [UInt8]) { #expect(KeyNames.key(Int64(number), size: 2) == expected) }
}
