// The unit tests' entry point. Without one, the package manager looks for XCTest cases in an index of all sources, which
// Scripts/debug saves itself. There are none: all tests use Swift Testing.
import Testing
import XCTest

@main enum Runner {
    static func main() async {
        if CommandLine.arguments.contains("swift-testing") { await __swiftPMEntryPoint() as Never }
        XCTMain([]) as Never
    }
}
