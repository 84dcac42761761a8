import EtcdClient
import EtcdCommandLine

/// `etcdctl export`: keys as lines of JSON, which hold any bytes.
enum Export {
    static let command = Command(
        cluster: "export", "[prefix]", "Writes keys with their values as lines of JSON"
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
            Writes keys with their values as lines of JSON, all as they were at one moment. `etcdctl import` reads them:

              etcdctl export /settings/ > settings.jsonl
              etcdctl --endpoints=other:2379 import < settings.jsonl

            What is no text is written in base64, under the names keyBase64 and valueBase64. Leases are not part of it.
            """
    }

    private static func field(_ name: String, _ bytes: Etcd.Bytes) -> String {
        if let text = String(validating: bytes.array, as: UTF8.self), !text.unicodeScalars.contains("\u{FFFD}") {
            return "\"\(name)\":\(ClientJSON.text(text))"
        }
        return "\"\(name)Base64\":\(ClientJSON.bytes(bytes.array))"
    }

}
