import EtcdCommandLine
import EtcdKubernetes

/// How much of Kubernetes' objects is shown.
struct ObjectStyle {
    private static let secrets = Flag("show-secrets", nil, false, "show the data of Kubernetes' Secrets")
    private static let managedFields = Flag(
        "show-managed-fields", nil, false, "show the managedFields of Kubernetes' objects")
    static let flags = [secrets.definition, managedFields.definition]

    private var showsSecrets = false
    private var showsManagedFields = false

    init() {}

    init(_ invocation: Invocation) {
        (showsSecrets, showsManagedFields) = (invocation[Self.secrets], invocation[Self.managedFields])
    }

    /// Whether a value that is no object is not shown.
    func hides(_ value: [UInt8]) -> Bool { !showsSecrets && KubernetesObject.mayBeSecret(value) }

    func document(of object: KubernetesObject, after earlier: KubernetesObject? = nil) -> Document {
        var object = object
        if !showsSecrets { object.maskSecrets(after: earlier) }
        if !showsManagedFields { object.dropManagedFields() }
        return object.document
    }
}
