import EtcdCommandLine

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Opens a link in the user's browser. Every local user can read a command line, so the browser gets the name of a private
/// file that leads to the link.
struct BrowserLaunch: Sendable {
    private let path: String

    /// Nil without a desktop, or if the file cannot be written.
    init?(_ link: String) {
        func variable(_ name: String) -> String? { ProcessEnvironment.value(name).flatMap { $0.isEmpty ? nil : $0 } }
        let hasDesktop = variable("DISPLAY") != nil || variable("WAYLAND_DISPLAY") != nil
        guard let browser = variable("BROWSER") ?? (hasDesktop ? "xdg-open" : nil) else { return nil }
        var name = Array("\(variable("TMPDIR") ?? "/tmp")/etcdctl-console-XXXXXX.html".utf8CString)
        // It is made anew, for its owner alone.
        let file = mkstemps(&name, Int32(".html".count))
        guard file >= 0 else { return nil }
        defer { close(file) }
        let path = String(decoding: name.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        self.path = path
        let page = "<!doctype html><title>etcd console</title><meta http-equiv=\"refresh\" content=\"0;url=\(link)\">\n"
        guard write(file, page, page.utf8.count) == page.utf8.count else {
            removeFile()
            return nil
        }
        Task {
            // A browser that stays would otherwise keep the password in its environment.
            let secrets = [GlobalFlags.user.name, GlobalFlags.password.name, GlobalFlags.token.name]
                .flatMap { ["-u", GlobalFlags.variable($0)] }
            // In a session of its own, Ctrl-C does not end it.
            let status = try? await Program.run(["env"] + secrets + ["setsid", "-w", browser, path], variables: [])
            if status != .exited(0) { complain("The browser could not be started. Open the link yourself.") }
        }
    }

    func removeFile() { unlink(path) }
}
