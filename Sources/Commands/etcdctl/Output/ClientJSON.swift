import EtcdGoText
import EtcdMessages

/// The JSON that etcd's client produces from its own types rather than from the messages: the header's fields are
/// inlined.
enum ClientJSON {
    static func object(_ header: ResponseHeader, _ fields: [(String, String)]) -> String {
        "{\((headerFields(header) + fields).map { "\"\($0)\":\($1)" }.joined(separator: ","))}"
    }

    static func header(_ header: ResponseHeader) -> String {
        "{\(headerFields(header).map { "\"\($0)\":\($1)" }.joined(separator: ","))}"
    }

    /// A header with IDs as hexadecimal strings, present even if zero.
    static func hexHeader(_ header: ResponseHeader) -> String {
        var fields = [
            ("cluster_id", "\"\(String(header.clusterID, radix: 16))\""),
            ("member_id", "\"\(String(header.memberID, radix: 16))\""),
        ]
        fields += headerFields(header).filter { !$0.0.hasSuffix("_id") }
        return "{\(fields.map { "\"\($0)\":\($1)" }.joined(separator: ","))}"
    }

    private static func headerFields(_ header: ResponseHeader) -> [(String, String)] {
        var fields: [(String, String)] = []
        if header.clusterID != 0 { fields.append(("cluster_id", "\(header.clusterID)")) }
        if header.memberID != 0 { fields.append(("member_id", "\(header.memberID)")) }
        if header.revision != 0 { fields.append(("revision", "\(header.revision)")) }
        if header.raftTerm != 0 { fields.append(("raft_term", "\(header.raftTerm)")) }
        return fields
    }

    static func text(_ text: String) -> String { JSONString.quoted(text) }
    static func texts(_ texts: [String]) -> String { "[\(texts.map { text($0) }.joined(separator: ","))]" }
    static func decode(_ base64: String) -> [UInt8]? { Base64.decode(unpadded: base64.utf8) }
    static func bytes(_ bytes: [UInt8]) -> String { "\"\(Base64.encode(bytes))\"" }
}
