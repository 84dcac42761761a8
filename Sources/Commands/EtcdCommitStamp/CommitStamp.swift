import Foundation
import PackagePlugin

/// Gives a module the commit of its sources, by `Scripts/stamp-commit`.
///
/// The manifest could ask for the commit, too, but its result is cached and would name an earlier one after a pull.
@main
struct CommitStamp: BuildToolPlugin {
    func createBuildCommands(context: PluginContext, target: any Target) -> [Command] {
        let root = context.package.directoryURL
        let script = root.appending(path: "Scripts/stamp-commit")
        let output = context.pluginWorkDirectoryURL.appending(path: "Commit.swift")
        return [
            .buildCommand(
                displayName: "Stamping the commit", executable: URL(filePath: "/bin/sh"),
                arguments: [script.path, output.path], inputFiles: [script] + filesThatMoveWithHead(of: root),
                outputFiles: [output])
        ]
    }

    /// Git writes at least one of these whenever the checkout gets another commit.
    private func filesThatMoveWithHead(of root: URL) -> [URL] {
        var folder = root.appending(path: ".git")
        // In a worktree or a submodule, `.git` is a file that names the folder.
        if let link = try? String(contentsOf: folder, encoding: .utf8), link.hasPrefix("gitdir: ") {
            let path = link.dropFirst("gitdir: ".count).trimmingCharacters(in: .newlines)
            folder = path.hasPrefix("/") ? URL(filePath: path) : root.appending(path: path)
        }
        return ["HEAD", "logs/HEAD", "index"].map { folder.appending(path: $0) }
            .filter { FileManager.default.fileExists(atPath: $0.path) }
    }
}
