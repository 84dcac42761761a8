import EtcdBolt
import EtcdDataDirectory

extension SweepTrial {
    /// What `etcdutl snapshot salvage` saves of a damaged database can be restored, and is right but for the doubts that it names.
    /// `state` gives the store after an entry; for nil, as the sound file had it.
    func salvage(_ image: DirectoryImage, _ state: (UInt64?) -> ExpectedStore) throws {
        let other = try SweepMember(number: 0, SweepMember.Style())
        let (disk, path) = (other.disk, "damaged")
        try disk.plant(image.files[DirectoryImage.database] ?? [], at: path, modifiedAt: nil)
        try disk.plant(image.files[DirectoryImage.checksums] ?? [], at: path + ".checksums", modifiedAt: nil)
        guard var salvage = try? Salvage(disk.open(path, .read), checksums: ChecksumFile(beside: path, on: disk)),
            salvage.keys.hasChecksums, salvage.keys.damagedBuckets.isEmpty
        else { return }
        let keys = salvage.keys
        _ = try salvage.write(to: "salvaged", on: disk)
        do { try SnapshotRestoration(snapshot: "salvaged").restore(other.configuration, on: disk) } catch {
            throw SweepViolation(description: "what is salvaged cannot be restored: \(error)")
        }
        other.start(at: cluster.now)
        SweepCluster(other, at: cluster.now).run { other.isReady }
        let expected = state(keys.consistentIndex)
        (possible, isKnown, seemsCompacted) = ([expected], true, false)
        if keys.isComplete { return try requireSound(other, "the member that is restored from a salvage") }
        guard let found = try other.core?.applier.store.contents() else {
            throw SweepViolation(description: "the member that is restored from a salvage ends: \(other.refusal ?? "")")
        }
        for key in Set(SweepWrite.keys).union(found.keys).sorted() {
            let name = Array(key.utf8)
            // A gap may have had all that there was of a key.
            if keys.uncertain.contains(name) || keys.gaps > 0 && found[key] == nil { continue }
            try require(
                found[key] == (keys.lost.contains(name) ? nil : expected.value(of: key)),
                "a salvage has a wrong value of \(key), and does not say so")
        }
    }
}
