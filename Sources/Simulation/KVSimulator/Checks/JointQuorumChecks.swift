import KVBase
import KVCommand
import KVQuorum
import KVWire

/// While replicas move, it matters which nodes hold an acknowledged ap write: its level must be met
/// among the partition's replicas, and in a joint phase among the old ones and among the new ones.
/// A write is judged by the maps that its coordinator had during the call; one must allow it.
struct JointQuorumChecks {
  /// By node, oldest first.
  private var maps: [[(since: UInt64, map: ClusterMap)]]

  init(nodes: Int) { maps = Array(repeating: [], count: nodes) }

  mutating func holds(_ map: ClusterMap, node: Int, at time: UInt64) {
    if maps[node].last?.map.epoch != map.epoch { maps[node].append((time, map)) }
  }

  /// What is wrong with the acknowledgement of a call that began at `start`; `nil`: nothing.
  /// `holders`: the nodes that have applied the write. Only those count that had answered.
  func problem(_ receipt: QuorumReceipt, _ holders: Set<Int>, since start: UInt64) -> String? {
    let held = maps[Int(receipt.node.rawValue) - 1]
    guard !held.isEmpty, receipt.isSynced, receipt.level == .quorum || receipt.level == .all else {
      return nil
    }
    let copies = receipt.answered.filter { holders.contains(Int($0.rawValue) - 1) }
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
    return "\(receipt.version) was acknowledged at '\(receipt.level)' with copies on \(copies): "
      + "too few of \(unmet)"
  }
}
