import KVBase
import KVCommand
import KVState

/// What a node must not have once all moves have ended: a replica that the map does not name, a
/// configuration other than the map's (learners, a joint one), and rows in its store of replicas
/// that left, of abandoned snapshots, or of hints for replicas that left.
///
/// The meta rows of an ap replica that left may stay: they are its tombstone.
enum MoveRemains {
  static func find(on node: SimulatedNode, _ map: ClusterMap, _ raft: RaftChecks) -> [String] {
    var found: [String] = []
    var allowed: [(from: Bytes, to: Bytes)] = []
    for (at, set) in map.replicaSets.enumerated() {
      let group = GroupID(UInt32(at))
      let view = raft.groups[at].replicas[node.index]
      let isNamed = set.replica(on: node.id) != nil
      if let partition = group.partition {
        allowed += apRanges(StateKey(partition), replicas: isNamed ? set.voters : [])
      }
      guard isNamed, let generation = view.generation else {
        if isNamed { found.append("no replica of \(group)") }
        if view.generation != nil { found.append("a replica of \(group), which has moved away") }
        continue
      }
      allowed.append(StateKey(group, generation).range)
      guard let present = raft.groups[at].configurations.inForce(at: view) else { continue }
      let named = GroupConfiguration(voters: set.voters, learners: set.learners, move: present.move)
      if present != named { found.append("\(present) in \(group), and the map has \(named)") }
    }
    do throws(StorageError) {
      let view = try node.state.machines.store.makeView()
      try view.scan(from: Bytes(), to: Bytes([0xFF]), descending: false) { key, _ in
        if allowed.contains(where: { $0.from <= key && key < $0.to }) { return true }
        found.append("the row \(key.hexadecimal), which belongs to none of its replicas")
        return false
      }
    } catch {
      found.append("a store that can't be read: \(error)")
    }
    return found.map { "after all moves \(node.id) has \($0)" }
  }

  /// `replicas`: of the partition; none where the node is not among them.
  private static func apRanges(
    _ key: StateKey, replicas: [ReplicaID]
  ) -> [(from: Bytes, to: Bytes)] {
    guard !replicas.isEmpty else { return [(key.start(of: .meta), key.start(of: .session))] }
    return [(key.start(of: .meta), key.start(of: .hint)), (key.start(of: .due), key.end)]
      + replicas.map { (key.hints(for: $0), key.hints(of: $0).to) }
  }
}
