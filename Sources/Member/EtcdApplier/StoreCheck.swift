import EtcdAuth
import EtcdBackend
import EtcdLease
import EtcdMVCC
import EtcdMembership

/// The consistency check of a whole store: a member's memory must match its database exactly.
extension Applier {
    /// Describes the differences; empty for a sound store. Reads the whole database. No commit may be in progress, and
    /// no drop of a compaction may wait for one. Of a store that is in the middle of an entry, only the pages can be
    /// checked.
    ///
    /// - Parameter appliedIndex: the entry up to which ``cluster`` has followed the log. A start replays the log from a snapshot on,
    ///   and the members are compared once that has reached what the database holds.
    package func findings(appliedIndex: UInt64?) -> [String] {
        do {
            let pages = try backend.pageFindings()
            guard pages.isEmpty, !backend.isWithinEntry else { return pages }
            var attached: [Int64: [[UInt8]]] = [:]
            let keys = try store.findings { key, lease in attached[lease, default: []].append(key) }
            let members = appliedIndex == backend.consistentIndex ? try memberFindings() : []
            return try keys + leaseFindings(attached) + members + accessFindings()
        } catch {
            return ["\(error)"]
        }
    }

    private func leaseFindings(_ attached: [Int64: [[UInt8]]]) throws -> [String] {
        var attached = attached
        let records = try backend.all(.lease).map { try LeaseRecord(key: $0.key, value: $0.value) }
        var wrong: [Int64] = []
        for record in records {
            let keys = (attached.removeValue(forKey: record.id) ?? []).sorted { $0.lexicographicallyPrecedes($1) }
            let lease = try? lessor.timeToLive(id: record.id, now: 0, keys: true)
            if lease?.keys != keys || lease?.grantedTTL != max(record.ttl, lessor.configuration.minimumTTL) {
                wrong.append(record.id)
            }
        }
        var findings: [String] = []
        if lessor.count != records.count {
            findings.append("there are \(lessor.count) leases in memory and \(records.count) in the database")
        }
        if let first = wrong.first {
            findings.append(
                "\(wrong.count) leases have other keys or another TTL than in the database, such as \(String(first, radix: 16))"
            )
        }
        if let first = attached.keys.min() {
            findings.append(
                "keys are attached to \(attached.count) leases that do not exist, such as \(String(first, radix: 16))")
        }
        return findings
    }

    private func memberFindings() throws(BackendError) -> [String] {
        let stored = storedMembers.sorted { $0.id < $1.id }
        var findings: [String] = []
        if stored != cluster.sortedMembers {
            findings.append("the members are \(cluster.sortedMembers) by the log and \(stored) by the database")
        }
        let removed = try backend.all(.membersRemoved).map { String(decoding: $0.key, as: UTF8.self) }
        if Set(removed) != Set(cluster.removed.map(Identity.text)) {
            findings.append("the log has removed other members than the database lists: \(removed)")
        }
        return findings
    }

    private func accessFindings() throws(BackendError) -> [String] {
        var findings: [String] = []
        if try AlarmStore(backend: backend).raised != alarms.raised {
            findings.append("other alarms are raised than the database lists")
        }
        if try !AuthStore(backend: backend).state.hasSameRecords(as: auth.state) {
            findings.append("users or roles differ from those in the database")
        }
        return findings
    }
}
