// swift-tools-version: 6.2
import Foundation
import PackageDescription

/// Warnings are errors only on request, so that a user's newer compiler can still build the
/// package. Dependent packages evaluate this manifest too, so it reads only `KV_` variables.
let strict: [SwiftSetting] =
  ProcessInfo.processInfo.environment["KV_WARNINGS_AS_ERRORS"] != nil
  ? [.treatAllWarnings(as: .error)] : []

let settings: [SwiftSetting] =
  [
    .swiftLanguageMode(.v6),
    .strictMemorySafety(),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
  ] + strict

/// Applies when the decoder fuzzer is built with `--sanitize=fuzzer`, which supplies its `main`.
let fuzzing: [SwiftSetting] =
  ProcessInfo.processInfo.environment["KV_FUZZ"] != nil
  ? [.define("LIBFUZZER"), .enableExperimentalFeature("Extern")] : []

let unoptimized: [SwiftSetting] = [.unsafeFlags(["-Onone", "-no-emit-module-separately-wmo"])]

let lua: [LinkerSetting] = ["lua5.1", "lua5.1-cjson", "lua5.1-bitop"].map { .linkedLibrary($0) }

/// The folders that group the targets below `Sources` and `Tests`.
enum Group: String {
  case base = "Base"
  case algorithms = "Algorithms"
  case network = "Network"
  case storage = "Storage"
  case node = "Node"
  case client = "Client"
  case presentation = "Presentation"
  case frontEnds = "FrontEnds"
  case tools = "Tools"
  case harness = "Harness"
  case repository = "Repository"
}

func library(_ name: String, in group: Group, _ dependencies: [Target.Dependency]) -> Target {
  .target(
    name: name, dependencies: dependencies, path: "Sources/\(group.rawValue)/\(name)",
    swiftSettings: settings)
}

func harness(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
  .target(
    name: name, dependencies: dependencies, path: "Jepsen-lite/\(name)", swiftSettings: settings)
}

func tool(_ name: String, _ dependencies: [Target.Dependency], path: String? = nil) -> Target {
  .executableTarget(
    name: name, dependencies: dependencies, path: path ?? "Sources/Tools/\(name)",
    swiftSettings: settings)
}

/// Tests are never optimized, because optimizing them takes longer than it saves. Every test target
/// can import `TestSupport`.
func tests(
  _ name: String, in group: Group, _ dependencies: [Target.Dependency], exclude: [String] = []
) -> Target {
  .testTarget(
    name: name, dependencies: dependencies + ["TestSupport"],
    path: "Tests/\(group.rawValue)/\(name)", exclude: exclude, swiftSettings: settings + unoptimized
  )
}

/// The targets form layers. A target may import only its direct and indirect dependencies.
/// `TidyTests` checks the sources against this list, and that the groups form no cycle.
let package = Package(
  name: "kvstore",
  products: [
    .library(name: "KVClient", targets: ["KVClient", "KVClientFoundation"]),
    .executable(name: "kvnode", targets: ["kvnode"]),
    .executable(name: "kvctl", targets: ["kvctl"]),
    .executable(name: "kvbench", targets: ["kvbench"]),
    .executable(name: "jepsen-lite", targets: ["jepsen-lite"]),
    // The harness preloads this library into nodes to inject disk and clock faults.
    .library(name: "jepsen-faults", type: .dynamic, targets: ["FaultInjector"]),
  ],
  traits: [
    .trait(
      name: "PlantedFaults",
      description: "Builds in bugs that the checks must catch. Never use it in production.")
  ],
  targets: [
    // Layer 0: system libraries.
    .systemLibrary(
      name: "CRocksDB", path: "Sources/System/CRocksDB", pkgConfig: "rocksdb",
      providers: [.apt(["librocksdb-dev"])]),
    .systemLibrary(
      name: "CLibUV", path: "Sources/System/CLibUV", pkgConfig: "libuv",
      providers: [.apt(["libuv1-dev"])]),
    .systemLibrary(
      name: "CXXHash", path: "Sources/System/CXXHash", pkgConfig: "libxxhash",
      providers: [.apt(["libxxhash-dev"])]),
    .systemLibrary(
      name: "CCurl", path: "Sources/System/CCurl", pkgConfig: "libcurl",
      providers: [.apt(["libcurl4-openssl-dev"])]),
    .systemLibrary(
      name: "CMicroHTTPD", path: "Sources/System/CMicroHTTPD", pkgConfig: "libmicrohttpd",
      providers: [.apt(["libmicrohttpd-dev"])]),
    .systemLibrary(
      name: "CNGHTTP2", path: "Sources/System/CNGHTTP2", pkgConfig: "libnghttp2",
      providers: [.apt(["libnghttp2-dev"])]),
    .systemLibrary(
      name: "COpenSSL", path: "Sources/System/COpenSSL", pkgConfig: "openssl",
      providers: [.apt(["libssl-dev"])]),
    .systemLibrary(name: "CMalloc", path: "Sources/System/CMalloc"),
    .systemLibrary(name: "CStatx", path: "Sources/System/CStatx"),
    .target(name: "CLuaSandbox", path: "Sources/System/CLuaSandbox", linkerSettings: lua),
    .systemLibrary(name: "CEpoll", path: "Jepsen-lite/CEpoll"),
    // Layer 1.
    library("KVBase", in: .base, ["CXXHash"]),
    library("KVText", in: .base, []),
    library("KVMetrics", in: .base, []),
    // Layer 2.
    library("KVCommand", in: .base, ["KVBase"]),
    library("KVRaft", in: .algorithms, ["KVBase"]),
    library("KVPlacement", in: .algorithms, ["KVBase"]),
    library("KVGossip", in: .algorithms, ["KVBase"]),
    library("KVLeaderless", in: .algorithms, ["KVBase"]),
    library("KVSaga", in: .algorithms, ["KVCommand"]),
    // Layer 3.
    library("KVMoves", in: .algorithms, ["KVCommand", "KVPlacement"]),
    library("KVWire", in: .network, ["KVCommand", "KVLeaderless", "KVPlacement"]),
    library("KVLink", in: .network, ["KVWire"]),
    library("KVProtocol1", in: .network, ["KVWire"]),
    library("KVRESP", in: .network, ["KVBase"]),
    library("KVLog", in: .storage, ["KVBase"]),
    library("KVState", in: .storage, ["KVCommand", "KVLeaderless", "KVSaga"]),
    // Layer 4.
    library("KVClientCore", in: .client, ["KVLink"]),
    library("KVNodeContract", in: .node, ["KVWire", "KVLog", "KVState", "KVRaft"]),
    library("KVAccess", in: .node, ["KVNodeContract"]),
    library("KVHost", in: .node, ["KVAccess", "KVLink", "KVGossip", "KVMoves"]),
    library("KVCPEngine", in: .node, ["KVNodeContract", "KVMoves"]),
    library("KVAPEngine", in: .node, ["KVNodeContract"]),
    library("KVWatch", in: .node, ["KVNodeContract"]),
    library("KVNodeCore", in: .node, ["KVHost", "KVCPEngine", "KVAPEngine", "KVWatch"]),
    library("KVRedisCommands", in: .frontEnds, ["KVRESP", "KVNodeContract"]),
    library("KVRocks", in: .storage, ["KVState", "CRocksDB"]),
    library("KVFiles", in: .storage, ["KVLog", "CStatx"]),
    library("KVBackup", in: .storage, ["KVState", "KVLog", "KVPlacement"]),
    library("KVTLS", in: .network, ["KVBase", "COpenSSL"]),
    library("KVCurl", in: .network, ["KVBase", "CCurl"]),
    library("KVLoop", in: .network, ["KVBase", "KVTLS", "CLibUV"]),
    // Layer 5.
    library("KVCoordination", in: .client, ["KVClientCore"]),
    library("KVBackupClient", in: .client, ["KVClientCore", "KVBackup"]),
    library("KVHTTP", in: .network, ["KVLoop", "CMicroHTTPD"]),
    library("KVGRPC", in: .network, ["KVHTTP", "KVWire", "CNGHTTP2"]),
    library("KVCertificates", in: .tools, ["KVCommand", "KVFiles", "KVTLS", "COpenSSL"]),
    library("KVDriver", in: .node, ["KVNodeCore", "KVMetrics"]),
    library("KVTracing", in: .node, ["KVLoop", "KVMetrics", "KVCurl"]),
    library("KVLua", in: .frontEnds, ["KVRedisCommands", "CLuaSandbox", "COpenSSL"]),
    library("KVMigration", in: .storage, ["KVRocks", "KVFiles", "KVPlacement"]),
    library(
      "KVServer", in: .node,
      ["KVDriver", "KVLoop", "KVProtocol1", "KVMigration", "KVText", "CMalloc", "KVTracing"]),
    library("KVRecovery", in: .node, ["KVDriver", "KVBackup"]),
    library("KVClient", in: .client, ["KVCoordination", "KVLoop", "KVSaga"]),
    // Layer 6.
    library("KVClientFoundation", in: .client, ["KVClient"]),
    library("KVCommandLine", in: .presentation, ["KVClient", "KVMoves", "KVText"]),
    library("KVJSONForms", in: .presentation, ["KVCommandLine"]),
    library("KVDashboard", in: .tools, ["KVJSONForms"]),
    library("KVEtcdImport", in: .tools, ["KVCommandLine", "KVCurl"]),
    library("KVRestore", in: .tools, ["KVCommandLine", "KVBackupClient", "KVFiles"]),
    library("KVArchive", in: .tools, ["KVCommandLine", "KVBackup", "KVCurl", "COpenSSL"]),
    library("KVFrontEnd", in: .frontEnds, ["KVClient", "KVAccess"]),
    library("KVRedisStore", in: .frontEnds, ["KVRedisCommands", "KVFrontEnd"]),
    library("KVRedis", in: .frontEnds, ["KVRedisStore"]),
    library("KVEtcdWire", in: .frontEnds, ["KVWire"]),
    library("KVEtcd", in: .frontEnds, ["KVEtcdWire", "KVFrontEnd", "KVGRPC"]),
    library("KVHTTPAPI", in: .frontEnds, ["KVFrontEnd", "KVHTTP", "KVJSONForms"]),
    tool(
      "kvnode",
      [
        "KVServer", "KVRecovery", "KVRestore", "KVDashboard", "KVHTTPAPI", "KVRedis", "KVLua",
        "KVEtcd",
      ]),
    tool(
      "kvctl",
      ["KVJSONForms", "KVRestore", "KVArchive", "KVCertificates", "KVEtcdImport", "KVRESP"]),
    tool("kvbench", ["KVClient", "KVCommandLine"]),
    // The harness.
    .target(name: "FaultControl", path: "Jepsen-lite/FaultControl"),
    .target(
      name: "FaultInjector", dependencies: ["FaultControl"], path: "Jepsen-lite/FaultInjector"),
    harness("JepsenHistory", ["KVBase", "KVText"]),
    harness("JepsenNetwork", ["KVBase", "CEpoll"]),
    harness("JepsenFaults", ["KVBase", "FaultControl"]),
    harness("JepsenTransactions", ["JepsenHistory"]),
    harness("JepsenReport", ["JepsenHistory"]),
    harness(
      "KVSimulator",
      ["KVRecovery", "KVRedisCommands", "KVCoordination", "KVBackupClient", "JepsenHistory"]),
    harness("JepsenSupport", ["KVCommandLine", "JepsenHistory"]),
    harness("JepsenCheck", ["JepsenSupport", "JepsenTransactions", "JepsenReport"]),
    harness("JepsenSimulation", ["JepsenSupport", "KVSimulator"]),
    harness("JepsenCluster", ["JepsenSupport", "KVCertificates", "JepsenNetwork", "JepsenFaults"]),
    harness("JepsenCrash", ["JepsenCluster"]),
    harness("JepsenRun", ["JepsenCluster", "JepsenCheck", "JepsenReport", "KVSimulator"]),
    tool(
      "jepsen-lite", ["JepsenRun", "JepsenCrash", "JepsenCheck", "JepsenSimulation"],
      path: "Jepsen-lite/jepsen-lite"),
    // Tests.
    .executableTarget(
      name: "wire-fuzz",
      dependencies: ["KVDriver", "KVProtocol1", "KVRedis", "KVEtcdWire"],
      path: "Tests/Support/Fuzz", swiftSettings: settings + fuzzing),
    // A program on which the tests inject disk and clock faults.
    .executableTarget(name: "fault-probe", path: "Tests/Support/FaultProbe"),
    // A program that counts the allocations and messages of an operation.
    .target(name: "AllocationCounter", path: "Tests/Support/AllocationCounter"),
    .executableTarget(
      name: "cost-probe",
      dependencies: [
        "KVDriver", "KVRedisCommands", "KVRocks", "KVClientCore", "AllocationCounter",
      ],
      path: "Tests/Support/CostProbe", swiftSettings: settings),
    // Compares encoded bytes with the files in Tests/Golden, and transcripts with recorded ones.
    .target(name: "GoldenBytes", path: "Tests/Support/GoldenBytes", swiftSettings: settings),
    // Temporary folders, polling, sockets and processes for tests.
    .target(name: "TestSupport", path: "Tests/Support/TestSupport", swiftSettings: settings),
    // An in-memory server for client tests.
    .target(
      name: "Loopback", dependencies: ["KVLoop", "KVWire"], path: "Tests/Support/Loopback",
      swiftSettings: settings),
    // Real node processes, with new data directories or those of earlier releases.
    .target(
      name: "RealCluster", dependencies: ["JepsenFaults", "TestSupport"],
      path: "Tests/Support/RealCluster", swiftSettings: settings),
    tests("TidyTests", in: .repository, []),
    tests(
      "ManualTests", in: .repository,
      [
        "kvnode", "kvctl", "kvbench", "JepsenRun", "JepsenCrash", "JepsenSimulation",
      ]),
    tests("KVBaseTests", in: .base, ["KVBase"]),
    tests("KVTextTests", in: .base, ["KVText"]),
    tests("KVMetricsTests", in: .base, ["KVMetrics"]),
    tests("KVCommandTests", in: .base, ["KVCommand"]),
    tests("KVRaftTests", in: .algorithms, ["KVRaft", "GoldenBytes"], exclude: ["Transcripts"]),
    tests("KVSagaTests", in: .algorithms, ["KVSaga"]),
    tests("KVPlacementTests", in: .algorithms, ["KVPlacement"]),
    tests("KVMovesTests", in: .algorithms, ["KVMoves"]),
    tests("KVGossipTests", in: .algorithms, ["KVGossip", "GoldenBytes"]),
    tests("KVLeaderlessTests", in: .algorithms, ["KVLeaderless", "GoldenBytes"]),
    tests("KVWireTests", in: .network, ["KVWire", "GoldenBytes"]),
    tests("KVLinkTests", in: .network, ["KVLink"]),
    tests("KVLogTests", in: .storage, ["KVFiles"]),
    tests("KVStateTests", in: .storage, ["KVRocks"]),
    tests("KVBackupTests", in: .storage, ["KVBackup", "GoldenBytes"]),
    tests("KVMigrationTests", in: .storage, ["KVMigration"]),
    tests("KVClientCoreTests", in: .client, ["KVClientCore"]),
    tests("KVCoordinationTests", in: .client, ["KVCoordination"]),
    tests("KVClientTests", in: .client, ["KVClient", "KVClientFoundation", "Loopback"]),
    tests("KVCommandLineTests", in: .presentation, ["KVCommandLine"]),
    tests("KVCertificatesTests", in: .tools, ["KVCertificates"]),
    tests("KVArchiveTests", in: .tools, ["KVArchive", "GoldenBytes"]),
    tests("KVDashboardTests", in: .tools, ["KVDashboard", "Loopback"]),
    tests(
      "KVQuorumAndSagaTests", in: .node,
      ["KVDriver", "KVRedisCommands", "KVCoordination", "GoldenBytes"],
      exclude: ["Transcripts"]),
    // These tests use the in-memory cluster of the target above.
    tests("KVNodeCoreTests", in: .node, ["KVQuorumAndSagaTests"]),
    tests("KVWatchTests", in: .node, ["KVWatch"]),
    tests("KVLoopTests", in: .network, ["KVLoop", "KVWire"]),
    tests("KVTracingTests", in: .node, ["KVTracing"]),
    tests("KVLuaTests", in: .frontEnds, ["KVLua"]),
    tests("KVCurlTests", in: .network, ["KVCurl"]),
    tests("KVHTTPTests", in: .network, ["KVHTTP"]),
    tests("KVGRPCTests", in: .network, ["KVGRPC"]),
    tests(
      "KVServerTests", in: .node, ["KVServer", "KVRedisCommands", "KVCertificates", "KVClient"]),
    tests("KVRESPTests", in: .network, ["KVRESP"]),
    tests("KVRedisCommandsTests", in: .frontEnds, ["KVRedisCommands"]),
    tests("KVFrontEndTests", in: .frontEnds, ["KVFrontEnd"]),
    tests("KVRedisStoreTests", in: .frontEnds, ["KVRedisStore"]),
    tests("KVEtcdTests", in: .frontEnds, ["KVEtcd", "kvnode", "kvctl"]),
    tests("KVRedisTests", in: .frontEnds, ["KVRedis", "GoldenBytes"]),
    tests("KVHTTPAPITests", in: .frontEnds, ["KVHTTPAPI"]),
    tests("KVRecoveryTests", in: .node, ["KVRecovery"]),
    tests("KVNodeTests", in: .tools, ["kvnode"]),
    tests("AdviceTests", in: .node, ["KVServer", "RealCluster", "kvnode", "kvctl"]),
    tests("ReleaseAndUpgradeTests", in: .node, ["RealCluster", "kvnode", "kvctl"]),
    tests("KvctlTests", in: .tools, ["kvctl", "kvnode", "kvbench", "Loopback"]),
    tests("KvbenchTests", in: .tools, ["kvbench"]),
    tests("KVSimulatorTests", in: .harness, ["KVSimulator"]),
    tests("JepsenHistoryTests", in: .harness, ["JepsenHistory"]),
    tests("JepsenTransactionsTests", in: .harness, ["JepsenTransactions", "JepsenReport"]),
    tests("JepsenNetworkTests", in: .harness, ["JepsenNetwork"]),
    tests(
      "JepsenFaultsTests", in: .harness,
      ["JepsenFaults", "fault-probe", "kvnode", "kvctl"]),
    tests("JepsenReportTests", in: .harness, ["JepsenReport"]),
    tests(
      "JepsenLiteTests", in: .harness,
      ["JepsenRun", "JepsenCrash", "JepsenSimulation"]),
  ]
)

/// Returns the given targets and their transitive dependencies.
@MainActor func withDependencies(_ names: [String]) -> [String] {
  var found = names
  var next = 0
  while next < found.count {
    for dependency in package.targets.first(where: { $0.name == found[next] })?.dependencies ?? [] {
      if case .byNameItem(let name, _) = dependency, !found.contains(name) { found.append(name) }
    }
    next += 1
  }
  return found
}

/// Returns the targets in a comma-separated list, and their transitive dependencies.
@MainActor func targets(in list: String) -> [String] {
  let names = list.split(separator: ",").map(String.init)
  for name in names where !package.targets.contains(where: { $0.name == name }) {
    fatalError("The list '\(list)' has the unknown target '\(name)'.")
  }
  return withDependencies(names)
}

// An incremental build notices changes only in direct dependencies, so every module that a target
// may import has to be a direct one.
for target in package.targets {
  target.dependencies = withDependencies([target.name]).dropFirst().map { .byName(name: $0) }
}

// KV_OPTIMIZE limits a release build's optimization to some targets. Any other target compiles
// in about a third of the time. KV_OPTIMIZE_EXCEPT names one of their dependencies to leave out.
if let list = ProcessInfo.processInfo.environment["KV_OPTIMIZE"] {
  var optimized = targets(in: list)
  if let exception = ProcessInfo.processInfo.environment["KV_OPTIMIZE_EXCEPT"] {
    guard optimized.contains(exception) else {
      fatalError("'\(exception)' is not a dependency of '\(list)'.")
    }
    optimized.removeAll { $0 == exception }
  }
  for target in package.targets where !target.isTest && !optimized.contains(target.name) {
    target.swiftSettings? += unoptimized
  }
}

// KV_TARGETS limits the package to some targets. Two programs then build in one pass, and
// `swift test --filter` does not build every other test.
if let list = ProcessInfo.processInfo.environment["KV_TARGETS"] {
  let kept = targets(in: list)
  package.targets.removeAll { !kept.contains($0.name) }
  package.products.removeAll {
    let targets = ($0 as? Product.Library)?.targets ?? [$0.name]
    return !targets.allSatisfy(kept.contains)
  }
}
