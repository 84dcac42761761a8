import EtcdClient
import EtcdInspection
import Testing

@testable import etcdctl

@Suite struct ChangeTextTests {
    private static func shown(_ old: [UInt8], _ new: [UInt8]) -> [String] {
        let change = KeyChange(
            old: Etcd.KeyValue(key: "k", value: Etcd.Bytes(old)), new: Etcd.KeyValue(key: "k", value: Etcd.Bytes(new)))
        return Array(ChangeText.lines(change, words: ("", "", ""), values: true).dropFirst())
    }

    @Test(arguments: [
        ("a", "a\n", ["    a", "  + "]),
        ("", "a", ["  - \"\"", "  + a"]),
        ("a\r\nb", "a\nb", ["  - \"a\\r\"", "  + a", "    b"]),
        ("\ta", "\u{1B}[2J", ["  - \ta", "  + \"\\x1b[2J\""]),
        ("x\n1\n2\n3\n4\n5\ny", "1\n2\n3\n4\n5", ["  - x", "    1", "    2", "  ...", "    4", "    5", "  - y"]),
        ("1\n\u{E9}", "1\ne\u{301}", ["    1", "  - \u{E9}", "  + e\u{301}"]),
    ])
    func everyDifferenceOfTextShows(old: String, new: String, lines: [String]) {
        #expect(Self.shown(Array(old.utf8), Array(new.utf8)) == lines)
    }

    @Test func longBinaryValuesShowOnlyTheirSizes() {
        let lines = Self.shown([UInt8](repeating: 0, count: 99), [UInt8](repeating: 0xFF, count: 99))
        #expect(lines == ["  - (99 bytes, not text)", "  + (99 bytes, not text)"])
    }

    @Test func valuesOfVeryManyLinesAreComparedInParts() {
        let (first, second) = ((0..<2_000).map { "\($0)" }, (2_000..<5_000).map { "\($0)" })
        let lines = ChangeText.difference(["a"] + first + ["b"] + second + ["c"], ["d"] + first + second + ["e"])
        #expect(
            lines.filter { !$0.hasPrefix("    ") } == ["  - a", "  + d", "  ...", "  - b", "  ...", "  - c", "  + e"])
        let same = [String](repeating: "", count: 2_000)
        #expect(ChangeText.difference(["a"] + same + ["b"], ["c"] + same + ["d"]).count == 2 * 2_002)
    }
}
