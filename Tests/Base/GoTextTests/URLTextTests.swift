import Testing

@testable import EtcdGoText

@Suite struct URLTextTests {
    @Test func reservedCharactersAreKeptOnlyInPaths() {
        #expect(URLText.escaped("a/b=~ é\n".utf8) == "a%2Fb%3D~%20%C3%A9%0A")
        #expect(URLText.escapedPath("a/b=?%".utf8) == "a/b=%3F%25")
    }
}
