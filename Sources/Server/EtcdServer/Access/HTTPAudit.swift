import EtcdAPI
import EtcdAuditLog
import EtcdRPC
import EtcdStoreV2
import NIOCore

/// Records the HTTP requests that do not become a call of a gRPC method: those of version 2, changes of the log level,
/// and those that are refused unread.
extension AuditTrail {
    /// Records `call` when it is answered. Called on its event loop, before the response.
    func follow(_ call: HTTPCall, isWatch: Bool = false) {
        let start = NIODeadline.now()
        call.onAnswer { [self, unowned call] status in
            let request = call.request
            let (method, key) = Self.subject(of: request, isWatch: isWatch)
            note(
                AuditEvent(
                    time: Clock.unixMilliseconds, method: method, key: key, peer: request.peer,
                    certificate: request.peerIdentity, status: status,
                    microseconds: (NIODeadline.now() - start).nanoseconds / 1000))
        }
    }

    /// What is recorded of a request: the method with the path, without a key in it, and the operation on the key.
    private static func subject(
        of request: HTTPRequest, isWatch: Bool
    ) -> (method: String, key: (operation: String, key: [UInt8])?) {
        guard let path = try? Form.unescaped(request.escapedPath.utf8) else { return ("\(request.method) ?", nil) }
        let clean = KeyPath.clean(path)
        guard let key = StoreV2Service.rest(of: clean, behind: StoreV2Service.keysPath) else {
            return ("\(request.method) \(String(decoding: clean, as: UTF8.self))", nil)
        }
        let operation =
            switch request.method {
            case "GET", "HEAD": isWatch ? "watch" : "range"
            case "DELETE": "delete"
            default: "put"
            }
        return (
            "\(request.method) \(StoreV2Service.keysPath)", (operation, key.isEmpty ? [UInt8(ascii: "/")] : key)
        )
    }
}
