import EtcdClient
import EtcdCommandLine

/// Where the instances of services are kept.
enum LayoutFlags {
    private static let layout = Flag(
        "layout", nil, "standard",
        "how instances are stored, as NAME or NAME=PREFIX: \(Etcd.RegistryLayout.names.joined(separator: ", "))",
        choices: Etcd.RegistryLayout.names)
    private static let domain = Flag("domain", nil, "service.etcd", "domain of the services in the layout skydns")

    static let all = [layout.definition, domain.definition]

    static func layout(_ invocation: Invocation) throws -> Etcd.RegistryLayout {
        try refusing { try .named(invocation[layout], domain: invocation[domain]) }
    }
}

/// Turns the library's complaint about a setting into one about the arguments.
func refusing<Result>(_ body: () throws -> Result) throws -> Result {
    do {
        return try body()
    } catch let error as Etcd.ConfigurationError {
        throw CommandFailure(.badArguments, error.description)
    }
}
