import EtcdChecksum
import EtcdMembership
import EtcdRaftMessages
import EtcdWireFormat

/// A voter that runs on a copy of a directory has forgotten its vote, so a term can get two leaders. Raft then takes their entries
/// for the same, and a lineage shows the difference only once they are applied.
extension Consensus {
    /// The field of a probe's context with the CRC-32C of the entry before it. A lineage has only lower ones.
    private static let checksumField = 15

    /// What a probe after the entry at `index` adds to its context.
    func checksum(ofEntryAt index: UInt64) -> [UInt8] {
        var writer = WireWriter()
        if let entry = storedEntry(at: index) {
            writer.alwaysVarint(Self.checksumField, UInt64(CRC32C.update(0, entry.data)))
        }
        return writer.bytes
    }

    /// Why this member must not follow the leader that has sent `append`; nil if nothing shows that.
    func refusal(ofAppend append: Message) -> String? {
        guard append.term >= term, let index = forkedIndex(in: append) else { return nil }
        return
            "its leader has another entry of the same term at index \(index): that term had two leaders, as when a member runs on a "
            + "copied or older data directory. Its files are left as they are; \(Cluster.replacementAdvice)"
    }

    private func forkedIndex(in append: Message) -> UInt64? {
        // Each founder writes term 1 for itself.
        func own(at index: UInt64, term: UInt64) -> Entry? {
            storedEntry(at: index).flatMap { $0.term == term && term > 1 ? $0 : nil }
        }
        if let theirs = Self.checksum(in: append.context), let entry = own(at: append.index, term: append.logTerm),
            UInt64(CRC32C.update(0, entry.data)) != theirs
        {
            return entry.index
        }
        let last = log.lastIndex
        for entry in append.entries {
            guard entry.index <= last else { break }
            if let data = own(at: entry.index, term: entry.term)?.data, data != entry.data { return entry.index }
        }
        return nil
    }

    private func storedEntry(at index: UInt64) -> Entry? {
        guard index >= log.firstIndex, index <= log.lastIndex else { return nil }
        return try? log.entries(index..<index + 1, maximumSize: .max).first
    }

    private static func checksum(in context: [UInt8]) -> UInt64? {
        try? context.withUnsafeBytes { bytes -> UInt64? in
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                if tag.field == checksumField { return try reader.varint(tag) }
                try reader.skip(tag)
            }
            return nil
        }
    }
}
