/// Damage that etcd's file formats cannot tell from sound data. It is recognised by the bytes alone, never by what a member makes of
/// them.
enum BlindSpot {
    /// Bytes of values, or of keys that are not revisions, have changed in a leaf whose header is intact.
    case contents
    /// A page's earlier version stands in its place, and the file is well-formed all the same.
    case earlierPage
    /// The log looks like one whose writing ended earlier; the entries up to `kept` are intact.
    case endOfLog(kept: UInt64)

    var name: String {
        switch self {
        case .contents: "changed contents"
        case .earlierPage: "an earlier page"
        case .endOfLog: "a lost end of the log"
        }
    }

    init?(_ damage: DamageCase, sound: DirectoryImage, damaged: DirectoryImage, _ map: DatabaseMap) {
        guard
            let found = damage.path == DirectoryImage.database
                ? Self.inDatabase(damage, sound, damaged, map) : Self.inLog(sound, damaged)
        else { return nil }
        self = found
    }

    private static func inDatabase(
        _ damage: DamageCase, _ sound: DirectoryImage, _ damaged: DirectoryImage, _ map: DatabaseMap
    ) -> BlindSpot? {
        guard let extent = damage.extent, extent.lowerBound >= 2 * DatabaseMap.pageSize,
            let before = sound.files[damage.path], let after = damaged.files[damage.path]
        else { return nil }
        func changes(_ range: Range<Int>) -> Bool {
            let part = range.clamped(to: extent)
            return before[part] != after[part]
        }
        let headers = map.places.filter {
            $0.kind.hasSuffix("page number") && $0.range.lowerBound % DatabaseMap.pageSize == 0
        }
        guard headers.contains(where: { extent.contains($0.range.lowerBound) }) || damage.place == DatabaseMap.child
        else {
            return map.contents.contains(where: changes) ? .contents : nil
        }
        switch damage.harm {
        case .staleBlock: break
        case .flippedBit where damage.place == DatabaseMap.child: break
        default: return nil
        }
        return DatabaseMap(after) == nil ? nil : .earlierPage
    }

    private static func inLog(_ sound: DirectoryImage, _ damaged: DirectoryImage) -> BlindSpot? {
        var kept: UInt64 = 0
        for path in sound.segments {
            let (before, after) = (sound.files[path] ?? [], damaged.files[path] ?? [])
            let records = SegmentMap(before).records
            for record in records {
                guard let first = record.range.first(where: { $0 >= after.count || before[$0] != after[$0] }) else {
                    kept = record.index ?? kept
                    continue
                }
                guard !damaged.segments.contains(where: { $0 > path }) else { return nil }
                let changed = (first..<before.count).filter { $0 >= after.count || before[$0] != after[$0] }
                // Only a hard state that commits a lost entry, with a record behind it, shows that the entry had been synchronised.
                let isProven = records.dropLast().contains {
                    $0.range.lowerBound > changed.last ?? 0 && $0.commit ?? 0 > kept
                }
                let isUnwritten = !isProven && changed.allSatisfy { $0 >= after.count || after[$0] == 0 }
                return isUnwritten ? .endOfLog(kept: kept) : nil
            }
        }
        return nil
    }
}
