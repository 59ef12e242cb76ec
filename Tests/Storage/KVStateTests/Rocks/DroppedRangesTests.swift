import KVBase
import Testing

@testable import KVState

/// A group that has reached its limit on ranges of dropped keyspaces.
@Suite struct DroppedRangesTests {
  @Test func aKeyspaceThatExtendsARangeCanBeDroppedAtTheLimit() {
    var state = GroupState(
      group: GroupID(1), generation: Generation(1),
      configuration: GroupConfiguration(voters: [ReplicaID(node: NodeID(1))]), meta: nil,
      limits: ReplicaLimits { $0.sessionsPerGroup = 2 })
    let limit = UInt32(Limits.droppedKeyspaceRanges)
    for number in 0..<limit {
      let isDropped = state.drop(KeyspaceID(10 + 3 * number))
      #expect(isDropped)
    }
    let takes = [KeyspaceID(1), KeyspaceID(9), KeyspaceID(11), KeyspaceID(12), KeyspaceID(1)].map {
      state.drop($0)
    }
    // Keyspace 12 merges the ranges on both sides of it, which leaves room for keyspace 1.
    #expect(takes == [false, true, true, true, true])
    #expect(state.dropped.ranges.count <= Limits.droppedKeyspaceRanges)
  }
}
