import EtcdBackup
import EtcdBackupStorage
import EtcdCommandLine
import EtcdReports

/// `etcdutl backup keep`.
enum KeepMoment {
    static let command = Command(
        "keep", "<URL> <name>", "Keeps a moment under a name, beyond the retention",
        flags: RestoreBackup.momentFlags + BackupOptions.ofTimeline + [
            BackupCommands.keyFile.definition, BackupCommands.scratch.definition,
        ]
    ) { invocation in
        let (name, target) = (invocation.arguments[1], try RestoreBackup.target(invocation))
        let archive = try BackupArchive(
            adding: BackupCommands.existingURL(invocation), keyFile: invocation[BackupCommands.keyFile]
        ).retrying { complain("warning: \($0)") }
        try await BackupCommands.interruptibly(archive) { check in
            let check = BackupCommands.sparingScratch(invocation, check)
            var progress = ProgressLine { NumberText.size($0) }
            defer { progress.finish() }
            var restoration = try BackupCommands.restoration(of: target, in: archive, invocation)
            restoration.progress = { done, total in
                try check()
                progress.update(done, of: total)
            }
            let moment = try BackupCommands.withScratch(invocation) {
                try archive.keep(restoration, as: name, directory: $0, on: $1, reserve: DiskReserve(in: $0).bytes)
            }
            progress.finish()
            StandardOutput.write("kept timeline \(restoration.contents.line.number) at \(moment) as \(name)\n")
        }
    }.with {
        $0.argumentCount = 2
        $0.details = """
            Restores a moment, by default the newest in the backup, and stores it as a snapshot that never expires. `restore`, `verify`,
            `export` and `delete` take its name as --kept.
            """
    }
}
