import Testing

@testable import EtcdRPC

@Suite struct RequestRulesTests {
    /// The lengths are around those at which values are checked in words.
    @Test(arguments: [1, 7, 8, 9, 16, 23])
    func aValueHasNoControlCharacterButTabs(length: Int) {
        let name: StaticString = "name"
        for position in 0..<length {
            let refused = (UInt8.min ... .max).filter { byte in
                var value = [UInt8](repeating: 0x61, count: length)
                value[position] = byte
                return !value.withUnsafeBytes { RequestRules.allowsField(name.utf8Bytes, $0) }
            }
            #expect(refused == Array(0...8) + Array(10...31) + [0x7f])
        }
    }
}
