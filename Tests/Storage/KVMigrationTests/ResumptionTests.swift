import Foundation
import KVBase
import KVCommand
import KVLog
import KVState
import Testing

/// Migrations that continue after an interruption.
@Suite struct ResumptionTests {
  private static let marker = LogFormat.segmentName(.max)
  private static let first = LogFormat.segmentName(1)

  private static func killed() throws -> OldCluster {
    let cluster = try OldCluster("killed")
    try cluster.shortenFirstSegment(1)
    return cluster
  }

  private static func expectCompletion(_ cluster: OldCluster) throws {
    let whole = try killed()
    try whole.migrate(1)
    try cluster.migrate(1)
    #expect(try cluster.replicas(1) == whole.replicas(1))
    #expect(!cluster.logNames(1).contains { $0.hasPrefix("migrated-") })
  }

  private static func expectRefusal(_ cluster: OldCluster, node: UInt32, _ text: String) {
    let names = cluster.logNames(node)
    let error = #expect(throws: StorageError.self) { try cluster.migrate(node) }
    #expect(error?.description.contains(text) == true)
    #expect(error?.withRemedy.contains("\(DirectoryAdvice.lostData)") == true)
    #expect(cluster.logNames(node) == names)
  }

  private static func damageFirstSegment(_ cluster: OldCluster, at offset: Int) throws {
    var bytes = try Data(contentsOf: cluster.firstSegment(1))
    bytes[offset] ^= 1
    try bytes.write(to: cluster.firstSegment(1))
  }

  @Test func aRemovedNewLogIsWrittenAgain() throws {
    let cluster = try Self.killed()
    // Stop after the first groups have been converted.
    var steps = 0
    try cluster.interrupt(1) { names in
      if names.contains(Self.marker) { steps += 1 }
      return steps == 3
    }
    try cluster.removeStagedFiles(1)
    try Self.expectCompletion(cluster)
  }

  @Test(arguments: [false, true])
  func aHalfWrittenNewLogIsWrittenAgain(afterCommit: Bool) throws {
    let cluster = try Self.killed()
    if afterCommit { try cluster.interrupt(1) { $0.contains(Self.marker) } }
    try cluster.interrupt(1) { $0.contains("migrated-incomplete") }
    #expect(cluster.logNames(1).contains("migrated-" + Self.first))
    try Self.expectCompletion(cluster)
  }

  @Test func aHalfWrittenNewLogDoesNotReplaceADamagedOldLog() throws {
    let cluster = try Self.killed()
    try cluster.interrupt(1) { $0.contains(Self.marker) }
    try cluster.interrupt(1) { $0.contains("migrated-incomplete") }
    try Self.damageFirstSegment(cluster, at: 2000)
    Self.expectRefusal(cluster, node: 1, "are both incomplete")
  }

  @Test func aPartlyDeletedOldLogIsDeletedOnlyIfTheNewLogOpens() throws {
    let cluster = try OldCluster("stopped")
    try cluster.interrupt(2) { !$0.contains(Self.first) }
    #expect(cluster.logNames(2).contains(LogFormat.segmentName(3)))
    let staged = cluster.path(2) + "/log/migrated-" + Self.first
    try FileManager.default.moveItem(atPath: staged, toPath: cluster.path(2) + "/aside")
    Self.expectRefusal(cluster, node: 2, "are both incomplete")
    try FileManager.default.moveItem(atPath: cluster.path(2) + "/aside", toPath: staged)
    try cluster.migrate(2)
    let replicas = try cluster.replicas(2)
    let map = try #require(replicas[0].status.meta)
    #expect(try Set(replicas.flatMap(\.records)) == Set(map.keyspaces.flatMap(cluster.expected)))
  }

  @Test func aRenamedSegmentWithADamagedHeaderIsKept() throws {
    let cluster = try Self.killed()
    try cluster.interrupt(1) { $0.contains(Self.marker) && !$0.contains("migrated-" + Self.first) }
    try Self.damageFirstSegment(cluster, at: 20)
    Self.expectRefusal(cluster, node: 1, "is damaged at offset 0")
  }
}
