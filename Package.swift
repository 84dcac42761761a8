// swift-tools-version: 6.2

import PackageDescription

/// A warning is an error in the checkout that `Scripts/build-environment` names, and nowhere else: a newer compiler's warning must
/// not stop others' builds, and Swift Build refuses the setting in a dependency, whose warnings it suppresses.
let strict: [SwiftSetting] =
    Context.environment["SWIFT_ETCD_STRICT"] == Context.packageDirectory ? [.treatAllWarnings(as: .error)] : []

func library(_ name: String, _ dependencies: [Target.Dependency] = []) -> Target {
    .target(name: name, dependencies: dependencies, swiftSettings: strict)
}

func program(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .executableTarget(name: name, dependencies: dependencies, swiftSettings: strict)
}

func tests(_ name: String, _ dependencies: [Target.Dependency], resources: [Resource] = []) -> Target {
    .testTarget(name: name, dependencies: dependencies, resources: resources, swiftSettings: strict)
}

/// glibc warns of these functions in static executables, and none of its reasons holds here: CEtcdStaticLink keeps lookups from
/// loading libraries, nothing calls `dlopen` unless the Swift runtime is being debugged, and Foundation opens what `mktemp` names
/// exclusively. Calls reach the same functions by another name, which has no warning. Any other function still warns.
let reviewedFunctions: [String] =
    Context.environment["SWIFT_ETCD_LINKER"] != "gold"
    ? []
    : [
        "dlopen", "getaddrinfo", "getgrgid_r", "getgrnam_r", "getpwnam_r", "getpwuid_r", "mktemp",
    ].flatMap { name in
        ["--undefined=\(name)", "--wrap=\(name)", "--defsym=__wrap_\(name)=\(name)"].flatMap { ["-Xlinker", $0] }
    }

/// Sends the calls of these functions of BoringSSL through Sources/C/CEtcdBoringSSL/handshakes.c, in every program that links
/// EtcdTLS. Since tools version 6.2, a package may have such flags and still be the dependency of others. They are not on the C
/// target itself, because Swift Build would apply them twice to its object, and the wrappers would call themselves.
let wrappedHandshakes = [
    "CNIOBoringSSL_SSL_CTX_new", "CNIOBoringSSL_SSL_do_handshake", "CNIOBoringSSL_d2i_X509_bio",
    "_ZN4bssl13CNIOBoringSSL24ssl_cert_check_key_usageEPK6cbs_stNS0_15ssl_key_usage_tE",
].flatMap { ["-Xlinker", "--wrap=\($0)"] }

/// A program that runs on machines of any age, because it brings the C library along, too.
func shippedProgram(_ name: String, _ dependencies: [Target.Dependency], _ libraries: [String] = []) -> Target {
    let shipped = BuildSettingCondition.when(platforms: [.linux], configuration: .release)
    let flags = ["-static-executable", "-Xlinker", "--wrap=setpriority", "-Xlinker", "--wrap=_Unwind_Backtrace"]
    return .executableTarget(
        name: name, dependencies: dependencies + ["CEtcdStaticLink", "EtcdRelease"], swiftSettings: strict,
        linkerSettings: [.unsafeFlags(flags + reviewedFunctions, shipped)]
            + libraries.map { .linkedLibrary($0, shipped) })
}

func place(_ targets: [Target], in folder: String) -> [Target] {
    for target in targets { target.path = "\(folder)/\(target.name)" }
    return targets
}

func group(_ name: String, _ modules: [Target], tests: [Target] = []) -> [Target] {
    place(modules, in: "Sources/\(name)") + place(tests, in: "Tests/\(name)")
}

let crypto = Target.Dependency.product(name: "Crypto", package: "swift-crypto")
let log = Target.Dependency.product(name: "Logging", package: "swift-log")
let protobuf = Target.Dependency.product(name: "SwiftProtobuf", package: "swift-protobuf")
let lifecycle = Target.Dependency.product(
    name: "ServiceLifecycle", package: "swift-service-lifecycle", condition: .when(traits: ["Lifecycle"]))
let nio: [Target.Dependency] = [
    .product(name: "NIOCore", package: "swift-nio"),
    .product(name: "NIOPosix", package: "swift-nio"),
    .product(name: "NIOHTTP1", package: "swift-nio"),
    .product(name: "NIOWebSocket", package: "swift-nio"),
    .product(name: "NIOConcurrencyHelpers", package: "swift-nio"),
]
let nioEmbedded = Target.Dependency.product(name: "NIOEmbedded", package: "swift-nio")

// The groups of Sources, from the bottom up: a module imports from its own group and those before it (Scripts/check-imports).

let cTargets = group(
    "C",
    [
        .systemLibrary(name: "CEtcdNGHTTP2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
        .systemLibrary(name: "CEtcdYAML", pkgConfig: "yaml-0.1", providers: [.apt(["libyaml-dev"])]),
        .systemLibrary(name: "CEtcdZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(name: "CEtcdZstd", pkgConfig: "libzstd", providers: [.apt(["libzstd-dev"])]),
        .systemLibrary(name: "CEtcdCrypt", providers: [.apt(["libcrypt-dev"])]),
        .target(name: "CEtcdAllocator"),
        .target(name: "CEtcdBoringSSL", dependencies: [.product(name: "NIOSSL", package: "swift-nio-ssl")]),
        .target(name: "CEtcdChecksum"),
        .target(name: "CEtcdExchange"),
        .target(name: "CEtcdProfiler"),
        .target(name: "CEtcdResolver"),
        .target(name: "CEtcdShims"),
        .target(name: "CEtcdStaticLink"),
    ])

let baseTargets = group(
    "Base",
    [
        library("EtcdChecksum", ["CEtcdChecksum"]),
        library("EtcdInvariants"),
        library("EtcdBudget", ["EtcdInvariants"]),
        library("EtcdThreads", ["EtcdInvariants"]),
        library("EtcdFileText", ["EtcdGoText"]),
        library("EtcdGoText"),
        library("EtcdWireFormat", ["EtcdInvariants"]),
        library("EtcdDisk", ["CEtcdShims", "EtcdInvariants"]),
        library("EtcdMachine"),
        library("EtcdMetrics", ["EtcdBudget", "EtcdInvariants", "EtcdMachine"]),
        library("EtcdFlags", ["EtcdGoText", "EtcdInvariants"]),
        library("EtcdObjectStore"),
        library("EtcdZstd", ["CEtcdZstd", "EtcdObjectStore"]),
        library("EtcdAge", ["EtcdGoText", "EtcdInvariants", "EtcdObjectStore", crypto]),
    ],
    tests: [
        tests("ChecksumTests", ["EtcdChecksum"]),
        tests("InvariantsTests", ["EtcdInvariants"]),
        tests("BudgetTests", ["EtcdBudget", "TestSupport"]),
        tests("FileTextTests", ["EtcdFileText"]),
        tests("GoTextTests", ["EtcdGoText"]),
        tests("WireFormatTests", ["EtcdWireFormat"]),
        tests("DiskTests", ["EtcdDisk", "TestSupport"]),
        tests("PackingTests", ["EtcdAge", "EtcdObjectStore", "EtcdZstd", "TestSupport"]),
        tests("MetricsTests", ["EtcdMetrics"]),
        tests("MachineTests", ["EtcdMachine"]),
    ])

let consensusTargets = group(
    "Consensus",
    [
        library("EtcdRaftMessages", ["EtcdWireFormat"]),
        library("EtcdRaft", ["EtcdInvariants", "EtcdRaftMessages"]),
    ],
    tests: [
        tests("RaftMessagesTests", ["EtcdRaftMessages", "EtcdWireFormat", "TestSupport"]),
        tests(
            "RaftTests", ["EtcdRaft", "EtcdRaftMessages", "RaftTranscript", "TestSupport"],
            resources: [.copy("testdata")]),
    ])

let storageTargets = group(
    "Storage",
    [
        library(
            "EtcdWriteAheadLog", ["EtcdChecksum", "EtcdDisk", "EtcdInvariants", "EtcdRaftMessages", "EtcdWireFormat"]),
        library("EtcdBolt", ["CEtcdShims", "EtcdChecksum", "EtcdDisk", "EtcdInvariants"]),
        library("EtcdBackend", ["EtcdBolt", "EtcdChecksum", "EtcdDisk", "EtcdInvariants"]),
        library("EtcdMVCC", ["EtcdBackend", "EtcdChecksum", "EtcdDisk", "EtcdInvariants", "EtcdWireFormat"]),
    ],
    tests: [
        tests(
            "WriteAheadLogTests",
            [
                "EtcdChecksum", "EtcdDisk", "EtcdRaftMessages", "EtcdWireFormat", "EtcdWriteAheadLog", "GenuineEtcd",
                "TestSupport",
            ]),
        tests("BoltTests", ["EtcdBolt", "EtcdDisk", "GenuineEtcd", "TestSupport"]),
        tests("BackendTests", ["EtcdBackend", "EtcdBolt", "EtcdChecksum", "EtcdDisk", "TestSupport"]),
        tests(
            "MVCCTests",
            [
                "EtcdBackend", "EtcdBolt", "EtcdChecksum", "EtcdDisk", "EtcdMVCC", "EtcdWireFormat", "GenuineEtcd",
                "TestSupport",
            ]),
    ])

let apiTargets = group(
    "API",
    [
        library("EtcdReflection", ["EtcdInvariants", "EtcdWireFormat"]),
        library("EtcdMessages", ["EtcdWireFormat"]),
        library("EtcdUsage", ["EtcdWireFormat"]),
        library("EtcdKubernetes", ["EtcdGoText", "EtcdWireFormat"]),
        library("EtcdAPI", ["EtcdMessages", "EtcdWireFormat", protobuf]),
        library("EtcdJSONMapping", ["EtcdGoText", "EtcdInvariants", "EtcdWireFormat"]),
    ],
    tests: [
        tests("EtcdAPITests", ["EtcdAPI", "EtcdWireFormat", "TestSupport", protobuf]),
        tests("ReflectionTests", ["EtcdAPI", "EtcdReflection", "EtcdWireFormat"]),
    ])

let memberTargets = group(
    "Member",
    [
        library("EtcdLease", ["EtcdInvariants", "EtcdWireFormat"]),
        library("EtcdWatch", ["EtcdBudget", "EtcdInvariants", "EtcdWireFormat"]),
        library("EtcdStoreV2", ["EtcdGoText", "EtcdInvariants", "EtcdWireFormat"]),
        library("EtcdMembership", ["EtcdGoText", "EtcdRaftMessages", "EtcdStoreV2", crypto]),
        library(
            "EtcdConfiguration",
            ["CEtcdYAML", "EtcdBudget", "EtcdFlags", "EtcdGoText", "EtcdInvariants", "EtcdMembership"]),
        library("EtcdPassword", ["CEtcdCrypt", "EtcdInvariants"]),
        library("EtcdAuth", ["EtcdAPI", "EtcdWireFormat"]),
        library("EtcdLineage", ["EtcdChecksum", "EtcdInvariants", "EtcdRaftMessages", "EtcdWireFormat"]),
        library(
            "EtcdConsensus",
            [
                "EtcdAPI", "EtcdAuth", "EtcdBudget", "EtcdChecksum", "EtcdInvariants", "EtcdLease", "EtcdLineage",
                "EtcdMembership", "EtcdRaft", "EtcdRaftMessages", "EtcdWireFormat", "EtcdWriteAheadLog", protobuf,
            ]),
        library(
            "EtcdApplier",
            [
                "EtcdBolt", "EtcdGoText", "EtcdUsage",
                "EtcdAPI", "EtcdAuth", "EtcdBackend", "EtcdInvariants", "EtcdLease", "EtcdMembership", "EtcdMVCC",
                "EtcdPassword", "EtcdRaftMessages", "EtcdStoreV2", "EtcdWireFormat", protobuf,
            ]),
        library(
            "EtcdDataDirectory",
            [
                "EtcdLineage", "EtcdApplier", "EtcdAuth", "EtcdBackend", "EtcdBolt", "EtcdChecksum",
                "EtcdConfiguration", "EtcdDisk",
                "EtcdAPI", "EtcdGoText", "EtcdInvariants", "EtcdLease", "EtcdMessages",
                "EtcdMembership", "EtcdMVCC", "EtcdRaft", "EtcdRaftMessages", "EtcdStoreV2", "EtcdWireFormat",
                "EtcdWriteAheadLog", crypto,
            ]),
        library(
            "EtcdRepair",
            [
                "EtcdLineage", "EtcdBackend", "EtcdChecksum", "EtcdConfiguration", "EtcdDataDirectory",
                "EtcdInvariants",
                "EtcdMembership",
                "EtcdMVCC",
                "EtcdRaftMessages", "EtcdWireFormat",
            ]),
        library(
            "EtcdAutopilot",
            [
                "EtcdLineage", "EtcdApplier", "EtcdChecksum", "EtcdConfiguration", "EtcdDataDirectory", "EtcdDisk",
                "EtcdInvariants",
                "EtcdWireFormat",
            ]),
        library("EtcdSnapshotTransfer", ["EtcdBackend", "EtcdWriteAheadLog", crypto]),
        library(
            "EtcdBackup",
            [
                "EtcdLineage", "EtcdApplier", "EtcdAuth", "EtcdBackend", "EtcdBolt", "EtcdChecksum",
                "EtcdConfiguration",
                "EtcdDataDirectory", "EtcdDisk", "EtcdGoText", "EtcdInvariants", "EtcdLease", "EtcdMembership",
                "EtcdAPI", "EtcdMVCC", "EtcdObjectStore", "EtcdPassword", "EtcdRaftMessages", "EtcdWireFormat", crypto,
            ]),
        library(
            "EtcdMemberCore",
            [
                "EtcdConsensus", "EtcdLineage", "EtcdAutopilot", "EtcdBackup", "EtcdBolt", "EtcdBudget", "EtcdRepair",
                "EtcdAPI", "EtcdApplier", "EtcdAuth", "EtcdBackend", "EtcdConfiguration", "EtcdDataDirectory",
                "EtcdChecksum",
                "EtcdDisk", "EtcdInvariants", "EtcdLease", "EtcdMembership", "EtcdMVCC", "EtcdRaft",
                "EtcdRaftMessages", "EtcdStoreV2", "EtcdWatch", "EtcdWireFormat", "EtcdWriteAheadLog", protobuf,
            ]),
    ],
    tests: [
        tests(
            "AutopilotTests",
            [
                "EtcdLineage", "EtcdApplier", "EtcdAutopilot", "EtcdConfiguration", "EtcdDataDirectory", "EtcdDisk",
                "EtcdRaftMessages",
            ]),
        tests(
            "BackupTests",
            ["EtcdLineage", "EtcdBackup", "EtcdDataDirectory", "EtcdDisk", "EtcdObjectStore", "EtcdRaftMessages"]),
        tests("StoreV2Tests", ["EtcdStoreV2", "EtcdWireFormat", "TestSupport"]),
        tests("MembershipTests", ["EtcdMembership", "EtcdRaftMessages", "EtcdStoreV2", "TestSupport"]),
        tests("ConfigurationTests", ["EtcdBudget", "EtcdConfiguration", "EtcdFlags", "EtcdGoText"]),
        tests(
            "ApplierTests",
            [
                "EtcdAPI", "EtcdApplier", "EtcdAuth", "EtcdBackend", "EtcdBolt", "EtcdDisk", "EtcdLease",
                "EtcdMembership",
                "EtcdMVCC", "EtcdPassword", "EtcdRaftMessages", "EtcdStoreV2", "EtcdWireFormat", "TestSupport",
                protobuf,
            ]),
        tests(
            "MemberTests",
            [
                "EtcdConsensus", "EtcdLineage", "EtcdAPI", "EtcdApplier", "EtcdAuth", "EtcdBackend", "EtcdBolt",
                "EtcdBudget", "EtcdConfiguration",
                "EtcdDataDirectory", "EtcdDisk", "EtcdLease", "EtcdMemberCore", "EtcdMembership", "EtcdMVCC",
                "EtcdRaft", "EtcdRaftMessages", "EtcdRepair", "EtcdStoreV2", "EtcdWatch", "EtcdWireFormat",
                "EtcdWriteAheadLog",
                "TestSupport", crypto, protobuf,
            ]),
        tests(
            "RepairTests",
            [
                "EtcdConsensus", "EtcdLineage", "EtcdConfiguration", "EtcdDataDirectory", "EtcdDisk", "EtcdMVCC",
                "EtcdRaft", "EtcdRaftMessages",
                "EtcdRepair", "TestSupport",
            ]),
        tests(
            "SnapshotTransferTests",
            ["EtcdBackend", "EtcdDisk", "EtcdSnapshotTransfer", "EtcdWriteAheadLog", "EtcdZstd", "TestSupport"]),
        tests("LeaseTests", ["EtcdLease", "EtcdWireFormat", "TestSupport"]),
        tests("PasswordTests", ["EtcdPassword"]),
        tests(
            "AuthTests",
            ["EtcdApplier", "EtcdAPI", "EtcdAuth", "EtcdBackend", "EtcdDisk", "EtcdWireFormat", "TestSupport"]),
        tests("WatchTests", ["EtcdBudget", "EtcdWatch", "EtcdWireFormat", "TestSupport"]),
    ])

let networkTargets = group(
    "Network",
    [
        library("EtcdDNS"),
        library("EtcdEventLoops", ["EtcdMachine", .product(name: "NIOPosix", package: "swift-nio")]),
        library("EtcdResolver", ["CEtcdResolver", "EtcdGoText"]),
        .target(
            name: "EtcdTLS",
            dependencies: [
                "CEtcdBoringSSL", "EtcdFileText", "EtcdGoText", "EtcdResolver", crypto,
                .product(name: "CryptoExtras", package: "swift-crypto"),
                .product(name: "NIOSSL", package: "swift-nio-ssl"), .product(name: "NIOTLS", package: "swift-nio"),
                .product(name: "SwiftASN1", package: "swift-asn1"),
                .product(name: "X509", package: "swift-certificates"),
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
            ], swiftSettings: strict, linkerSettings: [.unsafeFlags(wrappedHandshakes, .when(platforms: [.linux]))]),
        library("EtcdTunnel", ["EtcdGoText", .product(name: "NIOCore", package: "swift-nio")]),
        library("EtcdSockets", ["EtcdGoText", "EtcdResolver", "EtcdThreads", "EtcdTunnel"] + nio),
        library("EtcdHTTPClient", ["EtcdInvariants", "EtcdSockets", "EtcdTunnel"] + nio),
        library(
            "EtcdBucket",
            [
                "EtcdGoText", "EtcdHTTPClient", "EtcdInvariants", "EtcdObjectStore", "EtcdTLS",
                "EtcdTunnel", "EtcdDisk", crypto,
            ]
                + nio),
        library("EtcdFlowControl", [.product(name: "NIOCore", package: "swift-nio")]),
        library(
            "EtcdRPC",
            [
                "CEtcdNGHTTP2", "CEtcdZlib", "EtcdBudget", "EtcdFlowControl", "EtcdGoText", "EtcdInvariants",
                "EtcdSockets", "EtcdTLS",
                "EtcdWireFormat",
            ] + nio),
        library(
            "EtcdRPCClient",
            [
                "EtcdFlowControl", "EtcdMessages", "EtcdWireFormat", .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHPACK", package: "swift-nio-http2"),
            ]),
    ],
    tests: [
        tests(
            "TLSTests",
            [
                "EtcdClient", "EtcdRPC", "EtcdTLS", crypto, nioEmbedded,
                .product(name: "CryptoExtras", package: "swift-crypto"),
                .product(name: "NIOSSL", package: "swift-nio-ssl"),
                .product(name: "SwiftASN1", package: "swift-asn1"),
                .product(name: "X509", package: "swift-certificates"),
            ] + nio),
        tests("BucketTests", ["EtcdBucket", "EtcdObjectStore", "EtcdTunnel", "TestSupport"] + nio),
        tests("ResolverTests", ["EtcdGoText", "EtcdResolver", "TestSupport"]),
        tests("SocketsTests", ["EtcdSockets", "EtcdTunnel", "TestSupport"] + nio),
        tests(
            "GRPCTests",
            ["CEtcdNGHTTP2", "EtcdBudget", "EtcdRPC", "EtcdSockets", "EtcdWireFormat", "TestSupport", nioEmbedded]
                + nio),
        tests(
            "EtcdRPCClientTests",
            [
                "EtcdFlowControl", "EtcdMessages", "EtcdRPCClient", "TestSupport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHPACK", package: "swift-nio-http2"),
            ]),
    ])

let clientTargets = group(
    "Client",
    [
        .target(
            name: "EtcdClient",
            dependencies: [
                "EtcdGoText", "EtcdMessages", "EtcdRPCClient", "EtcdResolver", "EtcdTLS", "EtcdTunnel",
                "EtcdEventLoops", "EtcdWireFormat", log,
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Metrics", package: "swift-metrics"),
                lifecycle,
                .product(name: "Tracing", package: "swift-distributed-tracing"),
            ],
            // An actor's calls come back to it without a detour over other threads.
            swiftSettings: strict + [.enableUpcomingFeature("NonisolatedNonsendingByDefault")]),
        .target(
            name: "EtcdConfigurationProvider",
            dependencies: ["EtcdClient", .product(name: "Configuration", package: "swift-configuration")],
            swiftSettings: strict + [.enableUpcomingFeature("NonisolatedNonsendingByDefault")]),
        library("EtcdInspection", ["EtcdClient", "EtcdUsage", "EtcdWireFormat"]),
        library("EtcdPlainHTTP", ["EtcdClient", "EtcdEventLoops", "EtcdHTTPClient"] + nio),
    ],
    tests: [
        tests(
            "EtcdClientTests",
            [
                "EtcdAPI", "EtcdClient", "EtcdMessages", "EtcdRPCClient", "EtcdWireFormat", protobuf,
                .product(name: "InMemoryTracing", package: "swift-distributed-tracing"),
                .product(name: "MetricsTestKit", package: "swift-metrics"),
            ]),
        tests(
            "InspectionTests",
            [
                "EtcdApplier", "EtcdBackend", "EtcdClient", "EtcdDisk", "EtcdInspection", "EtcdMVCC", "EtcdUsage",
                "TestSupport",
            ]),
        tests(
            "ClientScenarioTests",
            [
                "EtcdClient", "EtcdConfigurationProvider",
                .product(name: "Configuration", package: "swift-configuration"),
                .product(name: "ConfigurationTesting", package: "swift-configuration"),
            ]),
    ])

let serverTargets = group(
    "Server",
    [
        library(
            "EtcdLogOutput", ["CEtcdZlib", "EtcdConfiguration", "EtcdGoText", "EtcdInvariants", "EtcdThreads", log]),
        library("EtcdDiscovery", ["EtcdGoText", "EtcdMembership", "EtcdResolver", "EtcdStoreV2"]),
        library(
            "EtcdAuthToken",
            [
                "EtcdAuth", "EtcdConfiguration", "EtcdFileText", "EtcdGoText", "EtcdTLS", crypto,
                .product(name: "CryptoExtras", package: "swift-crypto"),
            ]),
        library(
            "EtcdBackupStorage", ["EtcdAge", "EtcdBackup", "EtcdBucket", "EtcdObjectStore", "EtcdZstd"]),
        library("EtcdCoordination", ["EtcdAPI", "EtcdBudget", "EtcdRPC", protobuf] + nio),
        library("EtcdAuditLog", ["EtcdAPI", "EtcdGoText", "EtcdUsage", "EtcdWireFormat", crypto, protobuf]),
        library("EtcdJSONGateway", ["EtcdGoText", "EtcdInvariants", "EtcdJSONMapping", "EtcdRPC"] + nio),
        library(
            "EtcdProfiling", ["CEtcdProfiler", "CEtcdShims", "EtcdDisk", "EtcdRPC", "EtcdThreads", "EtcdWireFormat"]),
        library("EtcdTracing", ["EtcdInvariants", "EtcdRPC", "EtcdTLS", "EtcdWireFormat"] + nio),
        library(
            "EtcdPeerTransport",
            [
                "EtcdBudget", "EtcdRPC", "EtcdSnapshotTransfer",
                "EtcdBackend", "EtcdBolt", "EtcdDisk", "EtcdGoText", "EtcdInvariants", "EtcdMembership", "EtcdMetrics",
                "EtcdRaftMessages", "EtcdSockets", "EtcdTLS", "EtcdWireFormat", "EtcdWriteAheadLog", crypto, log,
            ] + nio),
        library(
            "EtcdServer",
            [
                "EtcdConsensus", "EtcdLineage", "EtcdAutopilot", "EtcdBudget", "EtcdRepair", "EtcdSnapshotTransfer",
                "EtcdEventLoops", "EtcdMachine", "EtcdUsage",
                "EtcdBackup", "EtcdObjectStore",
                "CEtcdShims", "EtcdAPI", "EtcdApplier", "EtcdAuditLog", "EtcdAuth", "EtcdAuthToken", "EtcdBackend",
                "EtcdClient", "EtcdConfiguration", "EtcdCoordination", "EtcdDataDirectory", "EtcdDiscovery",
                "EtcdDisk", "EtcdFlags", "EtcdGoText", "EtcdInvariants", "EtcdJSONGateway", "EtcdJSONMapping",
                "EtcdLease", "EtcdLogOutput", "EtcdMemberCore", "EtcdMembership", "EtcdMetrics", "EtcdMVCC",
                "EtcdPassword", "EtcdPeerTransport", "EtcdHTTPClient", "EtcdRaft", "EtcdRaftMessages", "EtcdReflection",
                "EtcdRPC", "EtcdRPCClient", "EtcdResolver", "EtcdSockets", "EtcdStoreV2", "EtcdThreads",
                "EtcdTLS", "EtcdTracing", "EtcdWatch", "EtcdWireFormat", "EtcdWriteAheadLog", crypto, log, protobuf,
                lifecycle, "EtcdBolt", "EtcdFileText", "EtcdProfiling",
            ] + nio),
        library("EtcdTesting", ["EtcdClient", "EtcdServer", log]),
    ],
    tests: [
        tests(
            "EmbeddingTests",
            [
                "EtcdClient", "EtcdServer", "EtcdTesting", log,
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ]),
        tests("DiscoveryTests", ["EtcdDiscovery", "EtcdGoText", "EtcdMembership", "EtcdResolver", "EtcdStoreV2"]),
        tests("LogOutputTests", ["EtcdConfiguration", "EtcdLogOutput", log]),
        tests(
            "EtcdServerTests",
            [
                "EtcdConsensus", "EtcdAPI", "EtcdApplier", "EtcdAuth", "EtcdBackend", "EtcdConfiguration", "EtcdDisk",
                "EtcdFlags",
                "EtcdBudget",
                "EtcdMemberCore", "EtcdMembership", "EtcdMetrics", "EtcdMVCC", "EtcdPeerTransport", "EtcdRPC",
                "EtcdServer", "EtcdThreads", "EtcdTLS", "EtcdWatch", "EtcdWriteAheadLog", log, nioEmbedded,
            ]),
        tests("PeerProtocolTests", ["EtcdPeerTransport", "EtcdRaftMessages", "EtcdWireFormat", "TestSupport"]),
        tests(
            "PeerTransportTests",
            [
                "EtcdBackend", "EtcdBolt", "EtcdBudget", "EtcdDisk", "EtcdMembership", "EtcdMetrics",
                "EtcdPeerTransport", "EtcdRaftMessages", "EtcdWriteAheadLog", "GenuineEtcd", crypto, log,
            ] + nio),
        tests(
            "JSONGatewayTests",
            ["EtcdAPI", "EtcdJSONGateway", "EtcdJSONMapping", "EtcdRPC", "TestSupport", nioEmbedded, protobuf] + nio),
        tests(
            "AuthTokenTests",
            [
                "EtcdAuth", "EtcdAuthToken", crypto, .product(name: "CryptoExtras", package: "swift-crypto"),
                .product(name: "X509", package: "swift-certificates"),
            ]),
        tests("TracingTests", ["EtcdRPC", "EtcdTracing"] + nio),
        tests("CoordinationTests", ["EtcdBudget", "EtcdCoordination", "EtcdRPC"]),
        tests("AuditLogTests", ["EtcdAPI", "EtcdAuditLog", protobuf]),
    ])

let commandsTargets = group(
    "Commands",
    [
        .plugin(name: "EtcdCommitStamp", capability: .buildTool()),
        .target(name: "EtcdRelease", swiftSettings: strict, plugins: ["EtcdCommitStamp"]),
        .plugin(name: "EtcdEmbeddedPage", capability: .buildTool()),
        .target(
            name: "EtcdConsole", dependencies: ["EtcdEventLoops", "EtcdGoText", "EtcdSockets"] + nio, exclude: ["Page"],
            swiftSettings: strict, plugins: ["EtcdEmbeddedPage"]),
        library("EtcdCommandLine", ["CEtcdShims", "EtcdFlags", "EtcdGoText"]),
        library(
            "EtcdGateway",
            [
                "CEtcdShims", "EtcdCommandLine", "EtcdEventLoops", "EtcdGoText", "EtcdMachine", "EtcdResolver",
                "EtcdSockets", "EtcdThreads", log,
            ] + nio),
        library("EtcdResponseCache", ["EtcdInvariants", "EtcdMessages", "EtcdWatch", "EtcdWireFormat"]),
        library(
            "EtcdProxy",
            [
                "EtcdBudget", "EtcdResponseCache",
                "EtcdAPI", "EtcdApplier", "EtcdClient", "EtcdCommandLine", "EtcdConfiguration", "EtcdCoordination",
                "EtcdGoText", "EtcdJSONGateway", "EtcdMessages", "EtcdMetrics", "EtcdPlainHTTP", "EtcdRPC",
                "EtcdResolver", "EtcdSockets", "EtcdTLS", "EtcdWatch", "EtcdWireFormat", "EtcdProfiling", log, protobuf,
            ] + nio),
        library(
            "EtcdServices",
            [
                "EtcdClient", "EtcdCommandLine", "EtcdDNS", "EtcdGoText", "EtcdMetrics", "EtcdResolver", "EtcdSockets",
                "EtcdMachine", "EtcdThreads", "CEtcdAllocator", log,
            ] + nio),
        shippedProgram(
            "etcd",
            [
                "EtcdServices", "EtcdSnapshotTransfer", "EtcdZstd",
                "EtcdBackup", "EtcdBackupStorage",
                "EtcdCommandLine", "EtcdConfiguration", "EtcdFlags", "EtcdGateway", "EtcdInvariants",
                "EtcdLogOutput", "EtcdMetrics", "EtcdProfiling", "EtcdProxy", "EtcdServer", "EtcdSockets", log,
            ],
            // A tenth of a put's processor time was the C library's allocator.
            ["jemalloc"]),
        shippedProgram(
            "etcdctl",
            [
                "EtcdBackend", "EtcdConfiguration", "EtcdDataDirectory", "EtcdResolver", "EtcdTunnel",
                "EtcdBackup", "EtcdBucket", "EtcdThreads",
                "EtcdChecksum", "EtcdDisk", "EtcdInspection", "EtcdKubernetes", "EtcdReports", "EtcdUsage",
                "EtcdClient", "EtcdCommandLine", "EtcdGoText", "EtcdJSONMapping", "EtcdMessages", "EtcdPlainHTTP",
                "EtcdMembership", "EtcdTLS", .product(name: "NIOSSL", package: "swift-nio-ssl"),
                "EtcdConsole", "EtcdEventLoops", "EtcdMachine", "EtcdSockets",
                "EtcdRPCClient", "EtcdWireFormat", log, .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
            ]),
        shippedProgram(
            "etcdutl",
            [
                "CEtcdShims", "EtcdEventLoops", "EtcdReports", "EtcdUsage", crypto,
                "CEtcdExchange", "EtcdBackup", "EtcdBackupStorage", "EtcdInvariants", "EtcdMetrics", "EtcdObjectStore",
                "EtcdThreads",
                "EtcdAPI", "EtcdApplier", "EtcdBackend", "EtcdBolt", "EtcdChecksum", "EtcdCommandLine",
                "EtcdConfiguration", "EtcdDataDirectory", "EtcdDisk", "EtcdGoText",
                "EtcdMembership", "EtcdMessages", "EtcdMVCC", "EtcdRaftMessages", "EtcdSockets", "EtcdWriteAheadLog",
            ] + nio),
        library("EtcdReports", ["EtcdCommandLine", "EtcdGoText", "EtcdUsage"]),
        library("EtcdPrograms", ["etcd", "etcdctl", "etcdutl"]),
    ],
    tests: [
        tests("CommandLineTests", ["EtcdCommandLine", "TestSupport"]),
        tests(
            "ControlTests",
            [
                "EtcdClient", "EtcdInspection", "EtcdCommandLine", "etcdctl", "EtcdMembership", "EtcdMessages",
                "TestSupport",
            ]),
        tests("ServicesTests", ["EtcdClient", "EtcdDNS", "EtcdServices", "etcdctl", "TestSupport", nioEmbedded] + nio),
        tests("GatewayTests", ["EtcdGateway"]),
        tests(
            "ProxyTests",
            ["EtcdAPI", "EtcdClient", "EtcdMessages", "EtcdProxy", "EtcdResponseCache", "TestSupport", protobuf]),
    ])

// For those who develop swift-etcd; no product offers them.
let toolTargets = place(
    [
        .target(name: "CEtcdAllocations"),
        library("Linearizability", ["EtcdInvariants"]),
        library("RaftTranscript", ["EtcdRaft", "EtcdRaftMessages"]),
        library(
            "Simulation",
            [
                "EtcdConsensus", "EtcdLineage", "EtcdAutopilot", "EtcdBudget", "EtcdRepair", "EtcdSnapshotTransfer",
                "EtcdZstd",
                "EtcdBackup", "EtcdObjectStore", "EtcdResponseCache", "EtcdUsage",
                "EtcdAPI", "EtcdApplier", "EtcdAuth", "EtcdBackend", "EtcdBolt", "EtcdClient", "EtcdConfiguration",
                "EtcdDataDirectory", "EtcdDisk", "EtcdLease", "EtcdMemberCore", "EtcdMembership", "EtcdMessages",
                "EtcdMVCC", "EtcdRaft", "EtcdRaftMessages", "EtcdStoreV2", "EtcdWatch", "EtcdWireFormat",
                "EtcdWriteAheadLog", "Linearizability", log, protobuf,
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOHPACK", package: "swift-nio-http2"),
            ]),
        .executableTarget(
            name: "simulate", dependencies: ["Simulation"], swiftSettings: strict,
            linkerSettings: [.linkedLibrary("jemalloc", .when(platforms: [.linux], configuration: .release))]),
        program("bolt-check", ["EtcdBolt", "EtcdDisk"]),
        program("check-history", ["EtcdDisk", "Linearizability"]),
        program("count-allocations", ["CEtcdAllocations", "EtcdServer"]),
        library("TestedPrograms", ["EtcdPrograms", "simulate", "bolt-check", "check-history", "count-allocations"]),
        program("grpc-bench", ["EtcdRPC"] + nio),
        program("client-bench", ["EtcdClient"]),
        program("raft-transcript", ["RaftTranscript"]),
    ], in: "Tools")

let toolTests = place(
    [
        tests("LinearizabilityTests", ["Linearizability", "TestSupport"]),
        tests("SimulationTests", ["EtcdBackup", "EtcdDisk", "Simulation"]),
    ], in: "Tests/Tools")

let testSupport = place([library("GenuineEtcd"), library("TestSupport")], in: "Tests/Support")

let package = Package(
    name: "swift-etcd",
    // The client library runs there, too.
    platforms: [.macOS(.v15), .iOS(.v18), .tvOS(.v18), .watchOS(.v11), .visionOS(.v2)],
    products: [
        .executable(name: "etcd", targets: ["etcd"]),
        .executable(name: "etcdctl", targets: ["etcdctl"]),
        .executable(name: "etcdutl", targets: ["etcdutl"]),
        .library(name: "EtcdAPI", targets: ["EtcdAPI"]),
        .library(name: "EtcdBolt", targets: ["EtcdBolt"]),
        .library(name: "EtcdClient", targets: ["EtcdClient"]),
        .library(name: "EtcdConfigurationProvider", targets: ["EtcdConfigurationProvider"]),
        .library(name: "EtcdMVCC", targets: ["EtcdMVCC"]),
        .library(name: "EtcdRaft", targets: ["EtcdRaft"]),
        .library(name: "EtcdRPC", targets: ["EtcdRPC"]),
        .library(name: "EtcdServer", targets: ["EtcdServer"]),
        .library(name: "EtcdTesting", targets: ["EtcdTesting"]),
        .library(name: "EtcdWriteAheadLog", targets: ["EtcdWriteAheadLog"]),
    ],
    traits: [
        .default(enabledTraits: ["Lifecycle"]),
        // The executables are built without it.
        .trait(name: "Lifecycle", description: "Etcd and EtcdMember are services of swift-service-lifecycle."),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-configuration", from: "1.4.0"),
        .package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.7.3"),
        .package(url: "https://github.com/apple/swift-metrics", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-http2", from: "1.46.0"),
        // Without its traits: streams of messages would bring all of Foundation, and with it half of the executables' size.
        .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0", traits: []),
        .package(url: "https://github.com/apple/swift-crypto", from: "4.5.2"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
        .package(url: "https://github.com/apple/swift-certificates", from: "1.21.1"),
        .package(url: "https://github.com/apple/swift-asn1", from: "1.7.4"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
    ],
    targets: Array(
        [
            cTargets, baseTargets, consensusTargets, storageTargets, apiTargets, memberTargets, networkTargets,
            clientTargets, serverTargets, commandsTargets, toolTargets, toolTests, testSupport,
        ].joined()),
    swiftLanguageModes: [.v6]
)

// For Scripts/coverage: only the pure modules count their lines, which spares a second build of all dependencies.
if Context.environment["SWIFT_ETCD_COVERAGE"] != nil {
    for target in consensusTargets + storageTargets + memberTargets where !target.isTest {
        target.swiftSettings?.append(.unsafeFlags(["-profile-generate", "-profile-coverage-mapping"]))
        target.linkerSettings = [.unsafeFlags(["-profile-generate"])]
    }
}
