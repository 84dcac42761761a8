/// Which swift-etcd this is, as opposed to the version of etcd that it stands in for.
package enum Release {
    /// The release number. Packages and documents take it from the programs.
    package static let number = "0.2.0"

    /// The abbreviated commit of the sources, or `unknown` for a copy that has lost it.
    ///
    /// It is kept out of the module's interface, so that a new commit links the programs again and compiles none.
    package static var commit: String {
        @inline(never) @_semantics("optimize.no.crossmodule") get { stampedCommit() }
    }

    /// The line below etcd's in `--version` and `version`. It avoids the word "version", which scripts search for.
    package static var line: String { "swift-etcd release: \(number) (commit \(commit))" }
}
