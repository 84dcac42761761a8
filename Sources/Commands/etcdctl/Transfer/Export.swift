import EtcdClient
import EtcdCommandLine

/// `etcdctl export`: keys and values of any bytes, as JSON Lines.
enum Export {
    static let command = Command(
        cluster: "export", "[prefix]", "Exports keys and values as JSON Lines"
    ) { invocation in
        guard invocation.arguments.count <= 1 else {
            throw CommandFailure(.badArguments, "export command takes one prefix at most")
        }
        let connection = try await Connection(invocation)
        let prefix = RawText.bytes(invocation.arguments.first ?? "")
        for try await pairs in Listings(keys: .prefix(prefix), content: .pairs, etcd: connection.etcd) {
            for pair in pairs {
                StandardOutput.write("{\(field("key", pair.key)),\(field("value", pair.value))}\n")
            }
        }
    }.with {
        $0.details = """
            Exports keys and values as JSON Lines, all at one revision. `etcdctl import` reads them back:

              etcdctl export /settings/ > settings.jsonl
              etcdctl --endpoints=other:2379 import < settings.jsonl

            Keys and values that are not UTF-8 text are written in base64, as keyBase64 and valueBase64. Leases are not exported.
            """
    }

    private static func field(_ name: String, _ bytes: Etcd.Bytes) -> String {
        if let text = String(validating: bytes.array, as: UTF8.self), !text.unicodeScalars.contains("\u{FFFD}") {
            return "\"\(name)\":\(ClientJSON.text(text))"
        }
        return "\"\(name)Base64\":\(ClientJSON.bytes(bytes.array))"
    }

}
