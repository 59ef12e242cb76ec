import KVBase
import KVCommand
import KVState
import TestSupport
import Testing

@testable import KVSimulator

@Suite struct MoveLeftoversTests {
  /// After a join, the test puts each kind of leftover on a node, and the check must report it.
  @Test(.fullOnly) func leftoversOfAMoveAreReported() throws {
    let simulation = try Simulation(MoveCrashSweep.options(.join, isAp: true, seed: 1))
    try #require(simulation.run().violations == [])
    let node = simulation.nodes[4]
    let map = try #require(simulation.nodes.newestMap)
    func remains(_ map: ClusterMap) -> [String] {
      MoveLeftovers.find(on: node, map, simulation.world.observer.raft)
    }
    let held: UInt16 = map.replicaSets[1].replica(on: node.id) == nil ? 1 : 0
    let own = PartitionID(held)
    let other = PartitionID(1 - held)
    for row in [
      StateKey(GroupID(partition: other), Generation(1)).record(.default, "k"),
      StateKey(GroupID(partition: own), Generation(99)).record(.default, "k"),
      StateKey(other).record(.default, "k"),
      StateKey(own).hint(ReplicaID(node: NodeID(9)), .default, "k"),
    ] {
      var batch = MemoryBatch()
      batch.put(key: row, header: Bytes(), value: "v")
      try node.state.machines.store.write(&batch)
      #expect(remains(map).count == 1, "\(row.hexadecimal)")
      batch.delete(key: row)
      try node.state.machines.store.write(&batch)
      #expect(remains(map) == [])
    }
    var changed = map
    changed.replicaSets[0].learners = [ReplicaID(node: NodeID(9))]
    #expect(remains(changed).count == 1)
    changed.replicaSets[Int(held) + 1].voters.removeAll { $0.node == node.id }
    #expect(remains(changed).contains { $0.hasSuffix("moved away") })
  }
}
