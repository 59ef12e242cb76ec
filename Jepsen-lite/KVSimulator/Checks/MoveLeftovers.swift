import KVBase
import KVCommand
import KVLeaderless
import KVState

/// Finds these problems on a node after all replica moves have finished:
///
/// - a replica that the cluster map does not assign to the node, or an assigned one that is
///   missing;
/// - a Raft configuration that differs from the map's, such as one with extra learners or a joint
///   configuration;
/// - stored keys of removed replicas, of abandoned snapshots, or of hints for removed replicas.
///
/// The metadata keys of a removed ap replica may remain, because they serve as its tombstone.
enum MoveLeftovers {
  static func find(on node: SimulatedNode, _ map: ClusterMap, _ raft: RaftChecks) -> [String] {
    var found: [String] = []
    var allowed = apRanges(StateKey(.holder), replicas: [])
    // A holder keeps its listing in the row with the timestamp 0.
    allowed.append((HolderRows.key(.zero), HolderRows.key(HybridTime(1))))
    for (at, set) in map.replicaSets.enumerated() {
      let group = GroupID(UInt32(at))
      let view = raft.groups[at].replicas[node.index]
      let isAssigned = set.replica(on: node.id) != nil
      if let partition = group.partition {
        allowed += apRanges(StateKey(partition), replicas: isAssigned ? set.voters : [])
      }
      guard isAssigned, let generation = view.generation else {
        if isAssigned { found.append("no replica of \(group), but the cluster map assigns it one") }
        if view.generation != nil { found.append("a replica of \(group) that has moved away") }
        continue
      }
      allowed.append(StateKey(group, generation).range)
      guard let present = raft.groups[at].configurations.inForce(at: view) else { continue }
      let listed = GroupConfiguration(
        voters: set.voters, learners: set.learners, move: present.move)
      if present != listed {
        found.append(
          "the Raft configuration \(present) for group \(group), but the cluster map lists the "
            + "configuration \(listed)")
      }
    }
    do throws(StorageError) {
      let view = try node.state.machines.store.makeView()
      try view.scan(from: Bytes(), to: Bytes([0xFF]), descending: false) { key, _ in
        if allowed.contains(where: { $0.from <= key && key < $0.to }) { return true }
        found.append("a leftover key \(key.hexadecimal) that belongs to none of its replicas")
        return false
      }
    } catch {
      found.append("an unreadable store: \(error)")
    }
    return found.map { "after all replica moves finished, node \(node.id) has \($0)" }
  }

  /// Returns the ranges of the node's store that may hold data of an ap partition. `replicas` lists
  /// the partition's replicas, and is empty if the node has none of them.
  private static func apRanges(
    _ key: StateKey, replicas: [ReplicaID]
  ) -> [(from: Bytes, to: Bytes)] {
    guard !replicas.isEmpty else { return [(key.start(of: .meta), key.start(of: .session))] }
    return [(key.start(of: .meta), key.start(of: .hint)), (key.start(of: .due), key.end)]
      + replicas.map { (key.hints(for: $0), key.hints(of: $0).to) }
  }
}
