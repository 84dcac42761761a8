import EtcdCommandLine

/// Writes the lines of an export to standard output.
///
/// It ends a line only together with the start of the next, or in ``finish()``. So an export that fails or is killed ends in
/// invalid JSON, and no rollback takes it for whole and deletes the keys that it lacks.
package struct ExportWriter {
    /// The keys so far.
    package private(set) var count = 0

    package init() { StandardOutput.showCuts() }

    package mutating func add(key: some Collection<UInt8>, value: some Collection<UInt8>, lease: Int64) {
        let members = "\(KeyText.member("key", key)),\(KeyText.member("value", value))\(KeyText.leaseMember(lease))"
        StandardOutput.write((count > 0 ? "}\n{" : "{") + members)
        count += 1
    }

    package func finish() {
        if count > 0 { StandardOutput.write("}\n") }
    }
}
