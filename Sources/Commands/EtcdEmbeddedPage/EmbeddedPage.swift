import Foundation
import PackagePlugin

/// Compiles the files in a module's folder `Page` into it, by `Scripts/embed-page`.
///
/// SwiftPM's `embedInCode` would write an array literal with an element for each byte; string literals compile at once.
@main
struct EmbeddedPage: BuildToolPlugin {
    func createBuildCommands(context: PluginContext, target: any Target) throws -> [Command] {
        let script = context.package.directoryURL.appending(path: "Scripts/embed-page")
        let folder = target.directoryURL.appending(path: "Page")
        let files = try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted()
            .map { folder.appending(path: $0) }.filter { ["html", "css", "js", "svg"].contains($0.pathExtension) }
        let output = context.pluginWorkDirectoryURL.appending(path: "PageFiles.swift")
        return [
            .buildCommand(
                displayName: "Embedding the console's page", executable: URL(filePath: "/bin/sh"),
                arguments: [script.path, output.path] + files.map(\.path), inputFiles: [script] + files,
                outputFiles: [output])
        ]
    }
}
