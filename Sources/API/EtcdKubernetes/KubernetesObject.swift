/// An object as Kubernetes' API server stores it: most as `k8s\0` and protobuf, custom resources as JSON.
package struct KubernetesObject: Equatable, Sendable {
    private static let magic = Array("k8s\0".utf8)
    private static let cborMagic: [UInt8] = [0xD9, 0xD9, 0xF7]
    /// The provider and the name of its key are within so many bytes of an encrypted value's start.
    private static let maximumEncryptionPrefix = 256

    package private(set) var document: Document

    /// Nil if the value is no such object, or is encrypted.
    package init?(_ value: [UInt8]) {
        let found =
            value.starts(with: Self.magic)
            ? value.dropFirst(Self.magic.count).withUnsafeBytes(Self.unwrapped) : Self.parsed(value)
        guard let found else { return nil }
        document = found
    }

    private static func unwrapped(_ bytes: UnsafeRawBufferPointer) -> Document? {
        guard let envelope = try? StoredMessage(bytes), let type = envelope[1]?.message, let version = type[1]?.text,
            let kind = type[2]?.text, let body = envelope[2]?.message
        else { return nil }
        var members = body.members(TypeTable.types["\(version).\(kind)"] ?? TypeTable.anyKind)
        members["apiVersion"] = .text(version)
        members["kind"] = .text(kind)
        return .object(members)
    }

    private static func parsed(_ value: [UInt8]) -> Document? {
        guard value.first(where: { $0 > 0x20 }) == UInt8(ascii: "{"), let document = Document(json: value),
            ["apiVersion", "kind", "metadata"].allSatisfy({ document[[$0]] != nil })
        else { return nil }
        return document
    }

    /// Whether a value that is no object could be a Secret all the same: a damaged one, or one in a format that is not decoded, such
    /// as YAML or CBOR. Nothing says where its data is, so all of it is masked.
    package static func mayBeSecret(_ value: [UInt8]) -> Bool {
        func has(_ text: String) -> Bool {
            let bytes = Array(text.utf8)
            return value.indices.contains { value[$0] == bytes[0] && value[$0...].starts(with: bytes) }
        }
        if value.starts(with: magic) { return true }
        if value.starts(with: cborMagic) { return has("Secret") }
        if has("kind: Secret"), isSecretInYAML(value) { return true }
        // Whole JSON without data only refers to a Secret.
        return has("\"Secret\"") && has("\"kind\"")
            && (has("\"data\"") || has("\"stringData\"") || has("\"annotations\"") || Document(json: value) == nil)
    }

    /// One that is indented and has no data only refers to a Secret.
    private static func isSecretInYAML(_ value: [UInt8]) -> Bool {
        let lines = value.split { $0 == 0x0A || $0 == 0x0D }
        func has(_ text: String, after indentation: String) -> Bool {
            lines.contains { $0.drop(while: indentation.utf8.contains).starts(with: text.utf8) }
        }
        return lines.contains { $0.elementsEqual("kind: Secret".utf8) }
            || has("kind: Secret", after: " -") && ["data:", "stringData:"].contains { has($0, after: " -") }
    }

    /// The provider, its version and the key's name, such as `aescbc:v1:key1`, if the API server has encrypted the value.
    package static func encryption(of value: [UInt8]) -> [UInt8]? {
        guard value.starts(with: "k8s:enc:".utf8) else { return nil }
        let parts = value.prefix(maximumEncryptionPrefix).split(separator: UInt8(ascii: ":"))
        return Array(parts.dropFirst(2).prefix(3).joined(separator: [UInt8(ascii: ":")]))
    }

    package mutating func dropManagedFields() { document[["metadata", "managedFields"]] = nil }

    /// Where a Secret has what must not be seen in passing. `kubectl apply` and others keep copies in annotations.
    package var secretPaths: [[String]] {
        if case .list(let items) = document[["items"]], items.contains(where: { $0[["kind"]] == .text("Secret") }) {
            return [["items"]]
        }
        guard document[["kind"]] == .text("Secret") else { return [] }
        func paths(in member: Document, at path: [String]) -> [[String]] {
            guard case .object = member else { return [path] }
            return member.sortedMembers.map { path + [$0.key] }
        }
        return document.sortedMembers.flatMap { name, member -> [[String]] in
            switch name {
            case "apiVersion", "kind", "type", "immutable": []
            case "metadata":
                // Annotations that cannot be read are among the numbered fields.
                member.sortedMembers.filter { $0.key == "annotations" || $0.key.hasPrefix("field ") }
                    .flatMap { paths(in: $0.value, at: [name, $0.key]) }
            default: paths(in: member, at: [name])
            }
        }
    }

    /// A mask says whether the value differs from that in `earlier`. A digest would let short passwords be guessed.
    package mutating func maskSecrets(after earlier: KubernetesObject? = nil) {
        for path in secretPaths {
            let isChanged = earlier?.document[path].map { $0 != document[path] } ?? false
            document[path] = .text(isChanged ? "(hidden, changed)" : "(hidden)")
        }
    }
}
