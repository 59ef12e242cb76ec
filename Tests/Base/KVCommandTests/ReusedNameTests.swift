import KVBase
import KVCommand
import Testing

/// Versions and keyspace IDs after a name is used again, or a lineage is discarded.
@Suite struct ReusedNameTests {
  private static func map() -> ClusterMap {
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    var map = ClusterMap(
      forming: 1, members: [MemberRecord(node: NodeID(1), directoryID: 1, address: "n1:1")],
      replicaSets: Array(repeating: set, count: 5), defaultMode: .cp)
    map.version = .third
    return map
  }

  private static func create(_ name: String) -> MetaCommand {
    .createKeyspace(name: name, mode: .cp, quorum: APSettings())
  }

  @Test func aPinnedKeyspaceReturnsToItsPartition() {
    var map = Self.map()
    for name in ["a", "b"] { _ = map.apply(.createPinnedKeyspace(name: name)) }
    let before = map.keyspace(named: "b")?.pinnedPartition
    for name in ["a", "b"] { _ = map.apply(.dropKeyspace(name: name)) }
    _ = map.apply(.createPinnedKeyspace(name: "b"), logTimeMilliseconds: 7)
    #expect(map.keyspace(named: "b")?.pinnedPartition == before)
    #expect(map.formerKeyspaces.versionThreshold == 0)
  }

  @Test func onlyAnotherPlacementRaisesTheVersions() throws {
    var map = Self.map()
    for command in [Self.create("a"), .dropKeyspace(name: "a"), Self.create("a")] {
      _ = map.apply(command, logTimeMilliseconds: 7)
    }
    #expect(map.formerKeyspaces.versionThreshold == 0)
    for command in [.dropKeyspace(name: "a"), MetaCommand.createPinnedKeyspace(name: "a")] {
      _ = map.apply(command, logTimeMilliseconds: 8)
    }
    #expect(map.formerKeyspaces.versionThreshold == 8000)
    let before = map
    map.skipDiscardedLineage(upTo: 8000)
    #expect(map == before)
    _ = map.apply(.dropKeyspace(name: "a"))
    var writer = ByteWriter()
    map.encode(into: &writer)
    var reader = ByteReader(writer.take())
    #expect(try ClusterMap(from: &reader) == map)
  }

  @Test func aHistoryStartsAboveEveryEarlierOneOfItsName() {
    var map = Self.map()
    func create(_ name: String, seconds: UInt64) -> Revision? {
      _ = map.apply(.dropKeyspace(name: name))
      // A clock was once ahead, so the log time stands still.
      _ = map.apply(
        .createHistoryKeyspace(name: name, retentionSeconds: 0), logTimeMilliseconds: 1 << 42,
        wallMilliseconds: (1_735_689_600 + seconds) * 1000)
      return map.keyspace(named: name)?.history?.firstRevision
    }
    #expect([1, 2, 3].map { create("a", seconds: $0) } == [1, 125_000, 187_500])
    #expect(create("b", seconds: 4) == 1)
    map.skipDiscardedLineage(upTo: 1)
    #expect(create("c", seconds: 4) == 250_000)
  }

  @Test func aClockBefore2025GivesLowerRevisionsThanACorrectOne() {
    let early = HistorySettings.revision(atMicroseconds: 1_735_689_599_000_000)
    #expect(
      early.rawValue > 1 << 32
        && early < HistorySettings.revision(atMicroseconds: 1_767_225_600_000_000))
  }

  @Test func eachRestoreOfOneCopyGetsOtherKeyspaceIDs() {
    let ids = [1_800_000_000, 1_800_000_060].map { (seconds: UInt64) in
      var map = Self.map()
      map.skipDiscardedLineage(upTo: seconds * 1_000_000)
      return map.nextKeyspace
    }
    #expect(Self.map().nextKeyspace < ids[0] && ids[0] < ids[1] && !ids[1].isInternal)
  }
}
