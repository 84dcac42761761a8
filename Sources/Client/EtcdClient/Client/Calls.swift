package import EtcdMessages
package import EtcdWireFormat

extension Etcd {
    /// Makes a call and returns the encoded response.
    /// - Parameter timeout: overrides the client's timeout, but not that of ``timingOut(after:)``.
    package func call(
        _ method: EtcdMethod, isRepeatable: Bool = false, timeout: Duration?? = .none,
        _ write: (inout WireWriter) -> Void = { _ in }
    ) async throws -> [UInt8] {
        var writer = WireWriter()
        write(&writer)
        return try await engine.call(
            method, writer.bytes, isRepeatable: isRepeatable, requiresLeader: requiresLeader, timeout: limit ?? timeout)
    }

    /// Makes a call of a method that etcd does not have. Its keys would escape a namespace, so none has it.
    package func call(path: String, _ request: [UInt8], isRepeatable: Bool) async throws -> [UInt8] {
        guard keyspace.prefix.isEmpty else {
            throw EtcdError(.unimplemented, "\(path) is not available in a namespace")
        }
        return try await engine.call(path: path, request, isRepeatable: isRepeatable, timeout: limit)
    }

    /// Makes a server-streaming call and returns each encoded response.
    package func replies(_ method: EtcdMethod, _ write: (inout WireWriter) -> Void) -> ReplyStream {
        var writer = WireWriter()
        write(&writer)
        return ReplyStream(method, writer.bytes, owner: owner)
    }
}

extension [UInt8] {
    /// Decodes a response. A malformed one is the server's fault.
    func read<Value>(_ decode: (UnsafeRawBufferPointer) throws(WireError) -> Value) throws -> Value {
        do {
            return try withUnsafeBytes { bytes throws(WireError) in try decode(bytes) }
        } catch {
            throw EtcdError(.internal, "cannot decode the response: \(error)")
        }
    }
}
