import EtcdClient
import EtcdCommandLine
import EtcdMessages

extension CommandFailure {
    /// How `etcdctl` ends after `error`, in the words of etcd's client.
    init(_ error: any Error) {
        switch error {
        case let failure as CommandFailure: self = failure
        case let error as EtcdClient.EtcdError: self.init(error)
        case let error as Etcd.WatchCompactedError:
            self.init(.error, EtcdMessages.EtcdError.compacted.message, hint: error.description)
        case is CancellationError: self.init(.error, "context canceled")
        default: self.init(.error, "\(error)")
        }
    }

    /// No member has seen the request. etcd's client calls that a timeout, and logs the reason.
    init(unreached reason: String) {
        self.init(
            .error, EtcdClient.EtcdError.deadlineExceeded.message,
            hint: "No member could be reached: \(reason). Does --endpoints name running members, and do they use TLS?")
        logLine = "{\"level\":\"warn\",\"msg\":\"no member could be reached\",\"error\":\(ClientJSON.text(reason))}"
    }

    private init(_ error: EtcdClient.EtcdError) {
        if let reason = error.reasonOfSilence {
            self.init(unreached: reason)
            return
        }
        let isKnown = EtcdMessages.EtcdError.all.contains { $0.message == error.message }
        let isClients = error == .deadlineExceeded
        let text =
            isKnown || isClients ? error.message : "rpc error: code = \(error.code.goName) desc = \(error.message)"
        // etcd's client logs in before anything else, and a failure there counts as one to connect.
        let isLogin = error.message == EtcdMessages.EtcdError.authFailed.message
        self.init(isLogin ? .badConnection : .error, text, hint: Self.hint(for: error))
    }

    /// A hint for a common error.
    private static func hint(for error: EtcdClient.EtcdError) -> String? {
        switch error.message {
        case EtcdMessages.EtcdError.noSpace.message:
            "The store is at its quota. Make room (compact, then defrag) and disarm the alarm: etcdctl alarm disarm"
        case EtcdMessages.EtcdError.compacted.message:
            "That revision has been compacted. Use a newer one; the current revision is in: etcdctl endpoint status -w fields"
        case EtcdMessages.EtcdError.permissionDenied.message:
            "See what the user may do: etcdctl user get NAME --detail"
        case EtcdMessages.EtcdError.userEmpty.message: "If authentication is enabled, pass --user NAME"
        case EtcdClient.EtcdError.deadlineExceeded.message:
            "The member did not respond in time. Is there a quorum (etcdctl endpoint health --cluster)? Long commands can have "
                + "more time with --command-timeout."
        default: nil
        }
    }
}

extension EtcdClient.EtcdError {
    /// The reason as a member gives it when it refuses a watch: errors about users come with their code.
    var cancelReason: String {
        let aboutUsers: [EtcdMessages.EtcdError] = [.permissionDenied, .userEmpty, .invalidAuthToken, .authOldRevision]
        guard let known = aboutUsers.first(where: { $0.message == message }) else { return message }
        return "rpc error: code = \(Self(known).code.goName) desc = \(message)"
    }
}

extension EtcdClient.EtcdError.Code {
    /// The name that Go has for the code.
    var goName: String { (RPCCode(rawValue: rawValue) ?? .unknown).goName }
}

extension Command {
    /// A command that talks to a cluster: its errors are those of etcd's client.
    init(
        cluster name: String, _ parameters: String = "", _ summary: String, flags: [AnyFlag] = [],
        action: @escaping Action
    ) {
        self.init(name, parameters, summary, flags: flags) { invocation in
            do { try await action(invocation) } catch { throw CommandFailure(error) }
        }
    }
}
