import KVBase
import KVLog
import Testing

@testable import KVSimulator

/// Tests which disks count towards a commit while node 4 replaces node 3.
@Suite struct DurableMajorityTests {
  private let group = GroupID(1)
  private let old = [1, 2, 3].map { ReplicaID(node: NodeID($0)) }
  private let new = [1, 2, 4].map { ReplicaID(node: NodeID($0)) }
  private var checks = RaftChecks(nodes: 4, groups: 2)

  /// Writes a configuration, or a command if it is nil, on `nodes` and commits it on node 1.
  /// Returns the checks that fail.
  private mutating func commit(
    _ configuration: GroupConfiguration?, at index: UInt64, on nodes: [UInt32]
  ) -> [Check] {
    var writer = ByteWriter()
    configuration?.encode(into: &writer)
    let entry = LogEntry(
      index: LogIndex(index), term: Term(1), kind: configuration == nil ? .command : .configuration,
      logTimeMilliseconds: 1,
      payload: writer.take())
    for node in nodes.map({ NodeID($0) }) {
      checks.turn(
        of: node, persists: [(index, [.entries(group, [entry])])],
        events: configuration.map { [.configuration(group: group, index: entry.index, $0)] } ?? [])
      checks.persisted(index, by: node)
    }
    checks.turn(of: NodeID(1), persists: [], events: [.committed(group: group, index: entry.index)])
    return checks.removeFindings().map(\.check)
  }

  @Test(arguments: [2, 3, 4] as [UInt32])
  mutating func aJointConfigurationNeedsBothMajorities(second: UInt32) {
    #expect(commit(.init(voters: old), at: 1, on: [1, 2, 3, 4]) == [])
    let found = commit(.init(voters: new, outgoing: old), at: 2, on: [1, second])
    #expect(found == (second == 2 ? [] : [.durableMajority]))
  }

  @Test mutating func laterEntriesNeedBothMajoritiesUntilTheJointConfigurationEnds() {
    #expect(commit(.init(voters: new, outgoing: old), at: 1, on: [1, 2, 3, 4]) == [])
    #expect(commit(nil, at: 2, on: [1, 4]) == [.durableMajority])
  }

  @Test mutating func aWorkerMayLeaveTheJointConfigurationBeforeTheHostWritesTheEntry() {
    #expect(commit(.init(voters: new, outgoing: old), at: 1, on: [1, 2, 3, 4]) == [])
    checks.groups[1].replicas[0].workerConfigurationIndex = 4
    #expect(commit(nil, at: 2, on: [1, 4]) == [])
    #expect(commit(nil, at: 3, on: [1]) == [.durableMajority])
  }

  /// Node 3 has an uncommitted configuration at a higher index, which must not define the majority.
  @Test(arguments: [3, 4] as [UInt32])
  mutating func aDeposedLeadersConfigurationDoesNotCount(second: UInt32) {
    checks.turn(
      of: NodeID(3), persists: [],
      events: [.configuration(group: group, index: LogIndex(9), .init(voters: old))])
    #expect(commit(.init(voters: new, outgoing: old), at: 1, on: [1, 2, 3, 4]) == [])
    let found = commit(.init(voters: new), at: 2, on: [1, second])
    #expect(found == (second == 4 ? [] : [.durableMajority]))
  }
}
