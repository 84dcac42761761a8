/// A connection that carries calls to one member. Confined to its event loop. Output is buffered until ``flush()``.
package protocol CallConnection: AnyObject {
    /// Whether new calls can begin.
    var isUsable: Bool { get }
    /// Sets the metadata for all later calls.
    func setMetadata(_ metadata: [(String, String)])
    /// Starts `call` of the method at `path`, adding `extra` to the connection's metadata.
    func open(_ call: RemoteCall, path: String, extra: [(String, String)])
    /// Sends `message` on `call`; with `isLast`, nothing follows it.
    func send(_ message: [UInt8], on call: RemoteCall, isLast: Bool)
    /// Cancels `call`, on the server too. Its observer gets no more callbacks.
    func cancel(_ call: RemoteCall)
    /// Stops delivering messages to the observer of `call`.
    func pause(_ call: RemoteCall)
    /// Resumes delivering messages.
    func resume(_ call: RemoteCall)
    func flush()
}

extension CallConnection {
    package func open(_ call: RemoteCall, path: String) { open(call, path: path, extra: []) }
}
