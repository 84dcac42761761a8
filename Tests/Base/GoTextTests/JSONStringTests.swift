import Testing

@testable import EtcdGoText

@Suite struct JSONStringTests {
    @Test(arguments: [
        ("a", "\"a\""), ("\"\\\n\r\t\u{8}\u{c}\u{1}", #""\"\\\n\r\t\b\f\u0001""#), ("<&>", #""\u003c\u0026\u003e""#),
        ("é\u{1F600}\u{7f}", "\"é\u{1F600}\u{7f}\""), ("\u{2028}\u{2029}", #""\u2028\u2029""#),
    ])
    func strings(text: String, json: String) {
        #expect(JSONString.quoted(text) == json)
        #expect(JSONString.unescape(Array(json.utf8.dropFirst().dropLast())[...]) == Array(text.utf8))
    }

    @Test(arguments: [
        (#"\ud83d\ude00"#, "\u{1F600}"), (#"\ud800"#, "\u{FFFD}"), (#"\ud800x"#, "\u{FFFD}x"),
        (#"\ud800\u0041"#, "\u{FFFD}A"), (#"\udc00\ud800"#, "\u{FFFD}\u{FFFD}"), (#"\/"#, "/"),
    ])
    func surrogates(json: String, text: String) {
        #expect(String(decoding: JSONString.unescape(Array(json.utf8)[...]), as: UTF8.self) == text)
    }

    @Test func textThatIsNoUnicode() {
        #expect(JSONString.unescape([0x61, 0xFF, 0x62]) == Array("a\u{FFFD}b".utf8))
    }

    @Test func aRuleEscapesOnlyWhatItNames() {
        let escaping = JSONEscaping(short: ["\n"], numeric: ["\u{7f}", "\u{2028}"])
        #expect(escaping.escaped("\"<\n\t\u{7f}é\u{2028}") == #""<\n\u0009\u007fé\u2028"#)
    }

    @Test func theBuilderReplacesEachInvalidByte() {
        var json = JSONBuilder()
        json.string([0xE2, 0x82, 0x08] + "\u{FFFD}".utf8)
        #expect(String(decoding: json.bytes, as: UTF8.self) == #""\ufffd\ufffd\u0008"# + "\u{FFFD}\"")
    }

    @Test func anUndecodedValueEndsWhereItsBracketCloses() throws {
        let value = #"{"a":["]\"",1]}"#
        var tokens = JSONTokens(Array(" \(value),2".utf8))
        #expect(try tokens.undecodedValue() == Array(value.utf8))
    }
}
