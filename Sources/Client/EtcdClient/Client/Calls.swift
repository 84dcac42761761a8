package import EtcdMessages
package import EtcdWireFormat

extension Etcd {
    /// Makes a call and returns the reply's bytes.
    /// - Parameter timeout: the longest time it may take; without one, the client's. That of ``timingOut(after:)`` goes before.
    package func call(
        _ method: EtcdMethod, isRepeatable: Bool = false, timeout: Duration?? = .none,
        _ write: (inout WireWriter) -> Void = { _ in }
    ) async throws -> [UInt8] {
        var writer = WireWriter()
        write(&writer)
        return try await engine.call(
            method, writer.bytes, isRepeatable: isRepeatable, requiresLeader: requiresLeader, timeout: limit ?? timeout)
    }

    /// Makes a call that is answered by a stream, and returns the bytes of each reply.
    package func replies(_ method: EtcdMethod, _ write: (inout WireWriter) -> Void) -> ReplyStream {
        var writer = WireWriter()
        write(&writer)
        return ReplyStream(method, writer.bytes, owner: owner)
    }
}

extension [UInt8] {
    /// What `decode` reads in a reply. A reply that cannot be decoded is the server's fault.
    func read<Value>(_ decode: (UnsafeRawBufferPointer) throws(WireError) -> Value) throws -> Value {
        do {
            return try withUnsafeBytes { bytes throws(WireError) in try decode(bytes) }
        } catch {
            throw EtcdError(.internal, "the reply makes no sense: \(error)")
        }
    }
}
