#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

extension Data: Etcd.BytesConvertible {
    public var etcdBytes: [UInt8] { Array(self) }
}

extension Etcd.Bytes {
    /// `value` as JSON.
    public init(json value: some Encodable) throws {
        let encoder = JSONEncoder()
        // Equal values encode to equal bytes, so that conditions can compare them.
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        array = Array(try encoder.encode(value))
    }

    /// Decodes these bytes as JSON.
    public func decoded<Value: Decodable>(as type: Value.Type = Value.self) throws -> Value {
        try JSONDecoder().decode(type, from: Data(array))
    }
}
