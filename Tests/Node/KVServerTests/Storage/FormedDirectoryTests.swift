import Foundation
import KVBase
import KVCommand
import KVFiles
import KVNodeContract
import KVNodeCore
import KVState
import TestSupport
import Testing

@testable import KVServer

/// Tests the contents of a data directory at the moment when it first records a cluster ID.
@Suite(.ownProcess) struct FormedDirectoryTests {
  /// From then on the map overrides the flags, so it must be durable. A killed process loses all
  /// unflushed state.
  @Test func aDirectoryThatKnowsItsClusterHasTheMap() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    let isStopped = DispatchSemaphore(value: 0)
    let server = try Server(
      DataDirectoryTests.configuration(path), log: { _ in }, onStop: { _ in isStopped.signal() })
    defer {
      server.beginShutdown()
      isStopped.wait()
    }
    var clusterID: UInt64 = 0
    for _ in 0..<10_000 where clusterID == 0 {
      usleep(1_000)
      clusterID = try Self.clusterID(path)
    }
    #expect(clusterID != 0)
    // Simulate a kill by copying the files while the node runs.
    let killed = temporary.path + "/killed"
    // Copy only files that the running node does not rename, and the log after the state.
    let files = FileManager.default
    try files.createDirectory(atPath: killed + "/log", withIntermediateDirectories: true)
    try RunningStore.copy(from: path + "/state", to: killed + "/state")
    let segments = try files.contentsOfDirectory(atPath: path + "/log")
      .filter { !$0.contains("spare") }
    for name in ["identity"] + segments.map({ "log/" + $0 }) {
      try files.copyItem(atPath: "\(path)/\(name)", toPath: "\(killed)/\(name)")
    }
    var configuration = DataDirectoryTests.configuration(killed, nodes: 3, partitions: 8)
    let stores = try OpenedStores(&configuration, log: { _ in })
    defer { stores.directory.release() }
    let meta = try #require(stores.recovery.groups.first { $0.group == .meta })
    let map = try #require(meta.status.meta)
    #expect(map.isBootstrapped && map.clusterID == clusterID)
    #expect(map.members.map(\.node) == [NodeID(1)] && map.partitions == 4)
  }

  private static func clusterID(_ path: String) throws -> UInt64 {
    guard let data = FileManager.default.contents(atPath: path + "/identity") else { return 0 }
    return try IdentityFormat.decode([UInt8](data), file: path).clusterID
  }
}
