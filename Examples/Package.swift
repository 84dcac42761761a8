// swift-tools-version: 6.2
// Ten small programs that use the client library. Run one against a member on 127.0.0.1:2379: swift run greeting
import Foundation
import PackageDescription

// Your own package names the library by its URL, as CI does here.
let project: Package.Dependency =
    ProcessInfo.processInfo.environment["PROJECT_URL"].map { .package(url: $0, branch: "main") }
    ?? .package(name: "swift-etcd", path: "..")

func program(_ name: String, _ others: [Target.Dependency] = []) -> Target {
    .executableTarget(name: name, dependencies: [.product(name: "EtcdClient", package: "swift-etcd")] + others)
}

let package = Package(
    name: "examples",
    platforms: [.macOS(.v15)],
    dependencies: [
        project,
        .package(url: "https://github.com/apple/swift-configuration", from: "1.4.0"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
    ],
    targets: [
        program("greeting"),
        program("session"),
        program("taking-turns"),
        program("first-come"),
        program("transfer"),
        program("leader"),
        program("registry"),
        program("neighbours"),
        program("jobs"),
        program(
            "settings",
            [
                .product(name: "Configuration", package: "swift-configuration"),
                .product(name: "EtcdConfigurationProvider", package: "swift-etcd"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ]),
    ]
)

// The WAL needs Linux.
#if os(Linux)
    package.targets.append(
        .executableTarget(
            name: "replicated-store",
            dependencies: [
                .product(name: "EtcdRaft", package: "swift-etcd"),
                .product(name: "EtcdWriteAheadLog", package: "swift-etcd"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ]))
#endif
