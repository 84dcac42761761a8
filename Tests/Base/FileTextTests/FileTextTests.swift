import EtcdFileText
import Testing

@Suite struct FileTextTests {
    @Test(
        arguments: [
            ([], ""), ([0x61, 0xC3, 0xA9], "aé"), ([0xEF, 0xBB, 0xBF, 0x61], "a"),
            ([0xFF, 0xFE, 0x61, 0x00, 0xE9, 0x00], "aé"),
            ([0xFE, 0xFF, 0x00, 0x61, 0x00, 0xE9], "aé"), ([0xFF, 0xFE], ""),
            // Another code page, half a letter, and half a pair.
            ([0x61, 0xE9], nil), ([0xFF, 0xFE, 0x61], nil), ([0xFF, 0xFE, 0x00, 0xD8], nil),
        ] as [([UInt8], String?)])
    func theMarkSaysHowToRead(bytes: [UInt8], text: String?) {
        #expect(FileText.decode(bytes) == text)
    }

    @Test(arguments: [("a\nb", nil), ("a\n\u{FFFD}\nb", 2), ("\u{FFFD}", 1)]) func theLineIsFound(
        text: String, line: Int?
    ) {
        // The letter stands for a byte of another code page.
        let bytes = text.unicodeScalars.map { $0 == "\u{FFFD}" ? 0xE9 : UInt8($0.value) }
        #expect(FileText.firstBrokenLine(bytes) == line)
    }
}
