import EtcdCommandLine
import EtcdGoText
import EtcdJSONMapping
import EtcdMessages
import EtcdWireFormat

/// The output formats of `--write-out`.
enum OutputForm: String, CaseIterable, Sendable {
    case simple, fields, json, protobuf, table
}

/// Prints responses in the requested format. As in etcd's `etcdctl`, not every response supports every format.
struct Output: Sendable {
    let form: OutputForm
    /// Whether keys, values and ids are shown in hexadecimal.
    let isHex: Bool

    init(_ invocation: Invocation) throws(CommandFailure) {
        guard let form = OutputForm(rawValue: invocation[GlobalFlags.form]) else {
            throw CommandFailure(.badFeature, "unsupported output format")
        }
        self.form = form
        isHex = invocation[GlobalFlags.hex]
    }

    /// Prints `reply`. A format without a closure is rejected, except JSON and protobuf, which are derived from the
    /// response.
    func show(
        _ reply: Reply, simple: () throws -> Void, fields: (() throws -> Void)? = nil,
        table: (() throws -> Table)? = nil,
        json: (() throws -> String)? = nil
    ) throws {
        switch form {
        case .simple: try simple()
        case .fields: try (fields ?? { throw refusal })()
        case .table: StandardOutput.write(try (table ?? { throw refusal })().drawn)
        case .json: StandardOutput.write(try json?() ?? plainJSON(reply))
        case .protobuf: StandardOutput.writeBinary(reply.bytes)
        }
        if form == .json { StandardOutput.write("\n") }
        StandardOutput.flush()
    }

    /// The error for a format that the command does not support.
    var refusal: CommandFailure { CommandFailure(.badFeature, "\(form.rawValue) not supported as output format") }

    func plainJSON(_ reply: Reply) throws -> String {
        guard let mapping = Schema.etcd.method(reply.method.path) else { throw refusal }
        return String(decoding: try mapping.response.plainJSON(reply.bytes), as: UTF8.self)
    }

    // MARK: Fields

    /// `"Name" : value`.
    func field(_ name: String, _ value: some CustomStringConvertible) {
        StandardOutput.write("\"\(name)\" : \(value)\n")
    }

    func quoted(_ value: [UInt8]) -> String { GoQuote.quoted(value) }
    func quotedField(_ name: String, _ value: [UInt8]) { field(name, quoted(value)) }
    func quotedField(_ name: String, _ value: String) { field(name, GoQuote.quoted(Array(value.utf8))) }

    /// An id, in hexadecimal if that was asked for.
    func idField(_ name: String, _ id: UInt64, padded length: Int = 0) {
        field(name, isHex ? NumberText.hex(id, padded: length) : String(id))
    }

    func headerFields(_ header: ResponseHeader) {
        idField("ClusterID", header.clusterID)
        idField("MemberID", header.memberID)
        // Only key-value responses have one.
        if header.revision > 0 { field("Revision", header.revision) }
        field("RaftTerm", header.raftTerm)
    }

    /// All fields of a key, their names prefixed with `prefix`.
    func pairFields(_ pair: KeyValue, prefix: String = "") {
        quotedField("\(prefix)Key", pair.key)
        field("\(prefix)CreateRevision", pair.createRevision)
        field("\(prefix)ModRevision", pair.modRevision)
        field("\(prefix)Version", pair.version)
        quotedField("\(prefix)Value", pair.value)
        field("\(prefix)Lease", isHex ? NumberText.hex(UInt64(bitPattern: pair.lease), padded: 16) : String(pair.lease))
    }

    /// Shows the header alone as fields.
    func headerOnly(_ reply: Reply) -> () throws -> Void { { headerFields(try reply.header) } }

    // MARK: Keys and values

    /// A key and its value, one line each.
    func pair(_ key: some Collection<UInt8>, _ value: some Collection<UInt8>, valueOnly: Bool = false) {
        if !valueOnly { line(key) }
        line(value)
    }

    private func line(_ bytes: some Collection<UInt8>) {
        if isHex {
            StandardOutput.write(bytes.map { "\\x" + NumberText.hex($0, padded: 2) }.joined())
        } else {
            StandardOutput.write(bytes)
        }
        StandardOutput.write("\n")
    }
}
