import EtcdAPI
import EtcdGoText
import EtcdWireFormat

/// A request in a line's log, for a person who looks for a moment. It shows no value and no password.
package struct LoggedChange {
    /// The state after it.
    package var moment: Moment
    package private(set) var text = ""
    /// The ranges that it may write, as in a range request; nil if the request does not tell.
    private var ranges: [(key: [UInt8], end: [UInt8])]? = []

    /// Nil for an entry that changes nothing which a restore brings back. `wroteKeys` is nil if that is not known.
    init?(_ record: BackupRecord, wroteKeys: Bool?) {
        guard record.changesState, let view = try? RaftRequestView(record.data), let kind = view.kind else {
            return nil
        }
        moment = Moment(index: record.index, revision: record.revision, time: record.time)
        if wroteKeys == false, [.put, .deleteRange, .txn].contains(kind) { return nil }
        do {
            guard let text = try describe(kind, view.request) else { return nil }
            self.text = text
        } catch {
            (text, ranges) = ("a request that cannot be decoded", nil)
        }
        if kind == .leaseRevoke, wroteKeys != false { (text, ranges) = (text + " with its keys", nil) }
    }

    /// Whether it may write a key that begins with `prefix`.
    package func mayWrite(under prefix: [UInt8]) -> Bool {
        ranges?.contains { key, end in
            key.starts(with: prefix)
                || key.lexicographicallyPrecedes(prefix) && (end == [0] || prefix.lexicographicallyPrecedes(end))
        } ?? true
    }

    private static let commandsWithName: [RaftRequestView.Kind: String] = [
        .authUserAdd: "user add", .authUserDelete: "user delete", .authUserChangePassword: "user passwd",
        .authUserGrantRole: "user grant-role", .authUserRevokeRole: "user revoke-role", .authRoleAdd: "role add",
        .authRoleDelete: "role delete", .authRoleGrantPermission: "role grant-permission",
        .authRoleRevokePermission: "role revoke-permission",
    ]

    /// In the words of `etcdctl`.
    private mutating func describe(_ kind: RaftRequestView.Kind, _ request: UnsafeRawBufferPointer) throws -> String? {
        var reader = WireReader(request)
        func seek(_ field: Int) throws -> WireTag? {
            while let tag = try reader.next() {
                if tag.field == field { return tag }
                try reader.skip(tag)
            }
            return nil
        }
        func number(_ field: Int) throws -> UInt64 { try seek(field).map { try reader.varint($0) } ?? 0 }
        switch kind {
        case .put: return write("put", [UInt8](try PutRequestView(request).key))
        case .deleteRange:
            let delete = try DeleteRangeRequest(decoding: request)
            return write("del", delete.key, delete.rangeEnd)
        case .txn: return describe(try TxnRequest(decoding: request))
        case .compaction: return "compaction \(try number(1))"
        case .leaseGrant: return "lease grant \(String(try number(2), radix: 16))"
        case .leaseRevoke: return "lease revoke \(String(try number(1), radix: 16))"
        case .authEnable: return "auth enable"
        case .authDisable: return "auth disable"
        default:
            guard let command = Self.commandsWithName[kind] else { return nil }
            return "\(command) \(GoQuote.quoted(try seek(1).map { try reader.byteArray($0) } ?? []))"
        }
    }

    /// The log does not say which branch was taken.
    private mutating func describe(_ txn: TxnRequest) -> String {
        let branches = [txn.success, txn.failure].map { operations in
            operations.compactMap { operation -> String? in
                switch operation {
                case .put(let put): write("put", put.key)
                case .deleteRange(let delete): write("del", delete.key, delete.rangeEnd)
                case .txn(let nested): describe(nested)
                case .range, .none: nil
                }
            }.joined(separator: ", ")
        }
        return "txn (\(branches.filter { !$0.isEmpty }.joined(separator: "; or ")))"
    }

    private mutating func write(_ command: String, _ key: [UInt8], _ end: [UInt8] = []) -> String {
        ranges?.append((key, end))
        return "\(command) \(GoQuote.quoted(key))" + (end.isEmpty ? "" : " to \(GoQuote.quoted(end))")
    }
}

extension BackupArchive {
    /// Passes on the changes after the line's first base that may have been committed within `times`, in the order of the log.
    /// It reads no base. Returns the files that it could not read.
    package func changes(
        in contents: LineContents, during times: ClosedRange<Int64>, _ take: (LoggedChange) throws -> Void
    )
        throws -> [BackupError]
    {
        var problems = contents.problems
        var next = contents.bases.first
        while let base = next.take() {
            var walk = LogWalk(self, contents.line, after: base.end.index)
            var last = base.end
            let skips = { (header: BackupHeader) in
                guard !header.times(after: last.time).overlaps(times) else { return false }
                last = header.end
                return true
            }
            do {
                _ = try walk.run(files(of: contents.line), skips: skips) { record in
                    let wroteKeys = record.revision == 0 || last.revision == 0 ? nil : record.revision > last.revision
                    last = Moment(index: record.index, revision: record.revision, time: record.time)
                    if record.times.overlaps(times), let change = LoggedChange(record, wroteKeys: wroteKeys) {
                        try take(change)
                    }
                    return true
                }
            } catch let error as BackupError {
                problems.append(error)
                next = contents.bases.first { $0.end.index > walk.index }
            }
        }
        return problems
    }
}
