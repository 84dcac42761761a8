import EtcdLogOutput
import Glibc
import Logging

/// Notifies systemd that a `Type=notify` service is ready.
enum ServiceManager {
    /// Sends `state` to the socket that `NOTIFY_SOCKET` names, in the file system or the abstract namespace; does
    /// nothing if that is unset.
    static func tell(_ state: String, _ logger: Logger) {
        guard let path = getenv("NOTIFY_SOCKET").map({ String(cString: $0) }), !path.isEmpty else { return }
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        let bytes = Array(state.utf8)
        guard UnixSocket.connect(descriptor, to: path),
            send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL)) == bytes.count
        else {
            logger.error(
                "failed to notify systemd",
                metadata: ["state": .string(state), "error": .string(String(cString: strerror(errno)).lowercased())])
            return
        }
    }
}
