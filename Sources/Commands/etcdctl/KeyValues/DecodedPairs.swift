import EtcdClient
import EtcdCommandLine
import EtcdKubernetes
import EtcdMessages
import EtcdReports

/// The output of `get --decode`.
enum DecodedPairs {
    static let flag = Flag(
        "decode", nil, false, "show Kubernetes' objects as kubectl does: as YAML, or with -w json as a line each")

    static func show(_ reply: Reply, _ output: Output, _ style: ObjectStyle, valueOnly: Bool) throws {
        guard output.form == .simple || output.form == .json else { throw output.refusal }
        for (index, pair) in try reply.message(Fields.RangeResponse.self).pairs(.kvs).enumerated() {
            if output.form == .json {
                let members = [
                    KeyText.member("key", pair.key), "\"mod_revision\":\(pair.modRevision)", json(pair.value, style),
                ]
                StandardOutput.write("{\(members.joined(separator: ","))}\n")
                continue
            }
            if index > 0 { StandardOutput.write("---\n") }
            if !valueOnly { StandardOutput.write("# \(KeyText.shown(pair.key))\n") }
            for line in ChangeText.lines(of: Etcd.Bytes(pair.value), style) { StandardOutput.write(line + "\n") }
        }
        StandardOutput.flush()
    }

    private static func json(_ value: [UInt8], _ style: ObjectStyle) -> String {
        if let object = KubernetesObject(value) { return "\"object\":\(style.document(of: object).json)" }
        if let encryption = KubernetesObject.encryption(of: value) { return KeyText.member("encrypted", encryption) }
        return style.hides(value) ? "\"hidden\":true" : KeyText.member("value", value)
    }
}
