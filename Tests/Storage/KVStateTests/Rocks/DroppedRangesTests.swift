import KVBase
import Testing

@testable import KVState

/// A group that remembers as many ranges of dropped keyspaces as it may.
@Suite struct DroppedRangesTests {
  @Test func whatJoinsARangeIsDroppedAtTheLimit() {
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
    // 12 joins what is on both sides of it, which leaves room for 1.
    #expect(takes == [false, true, true, true, true])
    #expect(state.dropped.ranges.count <= Limits.droppedKeyspaceRanges)
  }
}
