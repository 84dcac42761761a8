import Testing

@testable import EtcdGoText

@Suite struct Base64Tests {
    @Test(arguments: [
        ("Zm9v", "foo"), ("Zm8=", "fo"), ("Zg==", "f"), ("", ""), ("Zm9\nv", "foo"), ("Zg=\r\n=", "f"), ("Zg==\n", "f"),
    ])
    func base64(text: String, plain: String) throws {
        #expect(try Base64.decode(Array(text.utf8)) == Array(plain.utf8))
    }

    @Test(arguments: [
        ("Zm9", 0), ("Zg", 0), ("Zg=", 3), ("Zm 9v", 2), ("_-8=", 0), ("Z===", 1), ("=g==", 0), ("Zg==Zg==", 4),
        ("Zm8=x", 4), ("Zm9vZg", 4), ("Zg=x", 2), ("Zg===", 4),
    ])
    func corruptBase64(text: String, position: Int) {
        #expect(throws: Base64.Corrupt(position: position)) { try Base64.decode(Array(text.utf8)) }
    }

    @Test(arguments: [("", ""), ("Zg", "f"), ("Zg=", "f"), ("Zg==", "f"), ("Zm8", "fo"), ("Z", nil)])
    func paddingMayBeMissing(text: String, plain: String?) {
        #expect(Base64.decode(unpadded: text.utf8) == plain.map { Array($0.utf8) })
    }
}
