import KVBase
import KVCommand
import KVLeaderless
import KVWire

/// Checks that enough replicas hold an acknowledged ap write while replicas move between nodes.
///
/// The write's consistency level must be met among the partition's replicas. In the joint phase of
/// a move, it must be met among both the old and the new replicas. The coordinator may have several
/// cluster maps in the course of one request. A write passes if it meets its level under at least
/// one of them.
struct JointQuorumChecks {
  /// The cluster maps that each node has had, oldest first.
  private var maps: [[(since: UInt64, map: ClusterMap)]]

  init(nodes: Int) { maps = Array(repeating: [], count: nodes) }

  mutating func recordMap(_ map: ClusterMap, node: Int, at time: UInt64) {
    if maps[node].last?.map.epoch != map.epoch { maps[node].append((time, map)) }
  }

  /// Checks the acknowledgement of a write that started at `start`. Returns a description of the
  /// violation, or `nil` if there is none. Only synced writes at `quorum` or `all` are checked.
  ///
  /// - Parameter holders: The nodes that have applied the write. A holder counts only if it had
  ///   responded to the coordinator.
  func problem(_ receipt: APReceipt, _ holders: Set<Int>, since start: UInt64) -> String? {
    let held = maps[Int(receipt.node.rawValue) - 1]
    guard !held.isEmpty, receipt.isSynced, receipt.level == .quorum || receipt.level == .all else {
      return nil
    }
    let copies = receipt.responders.filter { holders.contains(Int($0.rawValue) - 1) }
    var unmet: [[ReplicaID]] = []
    for (_, map) in held[(held.lastIndex { $0.since < start } ?? 0)...] {
      guard let set = map.replicaSet(of: GroupID(partition: receipt.partition)) else { continue }
      var sides = [set.voters]
      if let move = set.move, move.stage == .joint || move.stage == .ready {
        sides.append(move.voters)
      }
      unmet = sides.filter { side in
        let count = side.count {
          copies.contains($0.node) && map.member($0.node)?.hasLost($0) != true
        }
        return receipt.level == .all ? count < side.count : count * 2 <= side.count
      }
      if unmet.isEmpty { return nil }
    }
    return "write \(receipt.version) was acknowledged at level '\(receipt.level)' with too few "
      + "copies: it is on replicas \(copies), which does not satisfy that level in these replica "
      + "sets: \(unmet)"
  }
}
