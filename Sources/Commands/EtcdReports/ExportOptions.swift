import EtcdCommandLine

/// The flags of `etcdutl export`, which `etcdctl export` passes on.
package enum ExportOptions {
    package static let revision = Flag("rev", nil, 0, "revision to export; 0 means the latest")
    package static let time = Flag("at-time", nil, "", "moment of a backup to export, such as 2026-03-01T14:03:00Z")
    package static let keyFile = Flag("key-file", nil, "", "file with the key of an encrypted backup")
    package static let scratch = Flag("scratch-dir", nil, ".", "directory with room for a backup's database")

    package static let ofBackups = [time.definition, keyFile.definition, scratch.definition] + BackupOptions.all
    package static let all = [revision.definition] + ofBackups
}
