/// A way on which calls reach one member. Belongs to its event loop. What the methods say is sent by ``flush()``.
package protocol CallConnection: AnyObject {
    /// Whether new calls can begin.
    var isUsable: Bool { get }
    /// From now on, `metadata` goes with every call.
    func setMetadata(_ metadata: [(String, String)])
    /// Begins `call` of the method at `path`, with the fields `extra` besides those that go with every call.
    func open(_ call: RemoteCall, path: String, extra: [(String, String)])
    /// Sends `message` on `call`; with `isLast`, nothing follows it.
    func send(_ message: [UInt8], on call: RemoteCall, isLast: Bool)
    /// Ends `call` on the server, too. Its observer hears nothing more.
    func cancel(_ call: RemoteCall)
    /// Stops the flow of messages to the observer of `call`.
    func pause(_ call: RemoteCall)
    /// Lets messages flow again.
    func resume(_ call: RemoteCall)
    func flush()
}

extension CallConnection {
    package func open(_ call: RemoteCall, path: String) { open(call, path: path, extra: []) }
}
