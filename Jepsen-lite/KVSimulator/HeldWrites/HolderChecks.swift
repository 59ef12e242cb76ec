internal import KVAPEngine
import KVBase
import KVCommand
import KVLeaderless
import KVWire

/// The events that the profile `ap-sloppy` counts.
package enum HolderFeature: String, Sendable, CaseIterable {
  case writes = "logged writes"
  case heldReceipts = "held receipts"
  case recoveredWrites = "recovered writes"
  case deliveriesInMoves = "deliveries during moves"
  case repairRounds = "repair rounds"
  case repairRoundsInMoves = "repair rounds during moves"
  case reopenings
}

/// Follows each held write from its holder's log to a replica. `APChecks` then treats it like any
/// other write at level `one`.
///
/// - A write is durable on its holder before it is acknowledged, and survives every restart.
/// - The holder removes it only after a replica has durably stored the same version.
///   A sibling can also be refused, and is then never acknowledged or stored.
/// - No write fence and no mark passes it until the removal is durable, so it is never late.
/// - A holder's timestamps rise, and are above all of its earlier marks.
///
/// Only a lost disk excuses a missing delivery. After healing, nothing may be held, and the stable
/// time must pass every write. All holders must then be open, or unlisted if the setting is off.
///
/// The seed selects the conflict policy, and whether the members, the replication factor or both
/// change. Every fifth seed has a periodic keyspace, and therefore no crashes or lost disks. Ten or
/// more runs are invalid if a `HolderFeature` never occurred.
struct HolderChecks {
  private struct Node {
    /// The logged writes whose removal is not durable.
    var writes: [HeldWrite] = []
    /// The timestamps whose removal was logged. Used only for lookups.
    var released: Set<HybridTime> = []
    var opened: Epoch?
  }

  private var nodes: [Node]
  /// The highest mark or timestamp of each listing. Used only for lookups.
  private var floors: [ReplicaID: HybridTime] = [:]
  /// The writes that have been durable on their holders. Used only for lookups.
  private var durable: Set<Version> = []
  /// Whether a write was acknowledged or refused. Used only for lookups.
  private var isAcknowledged: [Version: Bool] = [:]
  /// The highest write fence and the last repair round of each partition. Used only for lookups.
  private var fences: [PartitionID: HybridTime] = [:]
  private var repairs: [PartitionID: UInt64] = [:]
  private var findings: [(Check, String)] = []
  private(set) var counts: [HolderFeature: Int] = [:]

  init(nodes: Int) { self.nodes = Array(repeating: Node(), count: nodes) }

  mutating func removeFindings() -> [(Check, String)] { exchange(&findings, with: []) }

  private mutating func report(_ check: Check, _ write: HeldWrite, _ problem: String) {
    findings.append(
      (check, "held write \(write.version) of key \(write.record.name.key) \(problem)"))
  }

  // MARK: Logs

  /// Checks the entries that a node submits to its log. `map` is the node's cluster map.
  mutating func written(
    _ written: WrittenAPEntries, by node: Int, _ map: ClusterMap?, _ replicas: APChecks
  ) {
    for entry in written.entries {
      switch entry {
      case .hold(let write): hold(write, on: node)
      case .release(let time):
        nodes[node].released.insert(time)
        for write in nodes[node].writes where write.version.time == time {
          if map?.isMoving(write.partition) == true { counts[.deliveriesInMoves, default: 0] += 1 }
          guard replicas.holders(of: write.version, write.record.name).isEmpty else { continue }
          if write.record.record.policy == .siblings, isAcknowledged[write.version] != true {
            isAcknowledged[write.version] = false
            continue
          }
          report(.acknowledgedWrite, write, "was removed, but no replica has stored that version")
        }
      case .update(let keyed, _, _):
        for value in keyed.record.live where isAcknowledged[value.version] == false {
          findings.append(
            (.acknowledgedWrite, "held write \(value.version) was refused, but stored"))
        }
      case .open(let listing, _):
        if let earlier = nodes[node].opened, earlier < listing {
          counts[.reopenings, default: 0] += 1
        }
        nodes[node].opened = listing
      case .fence(let time) where time > fences[written.partition, default: .zero]:
        fences[written.partition] = time
        for write in nodes.flatMap(\.writes) { checkFence(of: write) }
      default: continue
      }
    }
  }

  private mutating func hold(_ write: HeldWrite, on node: Int) {
    counts[.writes, default: 0] += 1
    nodes[node].writes.append(write)
    checkFence(of: write)
    let floor = floors[write.version.replica, default: .zero]
    floors[write.version.replica] = max(floor, write.version.time)
    guard write.version.time <= floor else { return }
    report(.stableTime, write, "is not above its holder's earlier mark or timestamp \(floor)")
  }

  private mutating func checkFence(of write: HeldWrite) {
    guard let fence = fences[write.partition], write.version.time <= fence else { return }
    report(.stableTime, write, "is late: \(write.partition) has the write fence \(fence)")
  }

  /// Records the durable entries of a holder's log.
  mutating func applied(_ entries: [APEntry], by node: Int) {
    for case .hold(let write) in entries { durable.insert(write.version) }
    for case .release(let time) in entries {
      nodes[node].writes.removeAll { $0.version.time == time }
    }
  }

  /// Compares the writes that a restarted holder has found with its durable entries.
  mutating func recovered(_ found: [HeldWrite], by node: Int) {
    let expected = nodes[node].writes.filter { durable.contains($0.version) }
    for write in expected where !found.contains(write) {
      report(.durability, write, "is missing after a restart")
    }
    for write in found where !expected.contains(write) {
      report(.durability, write, "has reappeared after a restart")
    }
    nodes[node].writes = found
    if !found.isEmpty { counts[.recoveredWrites, default: 0] += found.count }
  }

  /// Resets a node whose disk is replaced, and returns the writes that it has not delivered.
  mutating func forget(_ node: Int, isLost: Bool) -> [HeldWrite] {
    let old = exchange(&nodes[node], with: Node())
    let undelivered = old.writes.filter { !old.released.contains($0.version.time) }
    for write in undelivered where !isLost {
      report(.acknowledgedWrite, write, "was not delivered before its holder left the cluster")
    }
    return undelivered
  }

  // MARK: Messages and replies

  mutating func sends(_ message: HolderMessage, from node: Int) {
    guard case .mark(let listing, let mark) = message.body else { return }
    let replica = HolderListing(node: message.from, epoch: listing).replica
    floors[replica] = max(floors[replica, default: .zero], mark)
    for write in nodes[node].writes where write.version.time <= mark {
      report(.stableTime, write, "is still on its holder, which has sent the mark \(mark)")
    }
  }

  /// Counts a repair round once, although every replica gets its last message.
  mutating func repaired(_ partition: PartitionID, in round: UInt64, _ map: ClusterMap?) {
    guard repairs.updateValue(round, forKey: partition) != round else { return }
    counts[.repairRounds, default: 0] += 1
    if map?.isMoving(partition) == true { counts[.repairRoundsInMoves, default: 0] += 1 }
  }

  /// Checks the receipt of a write that a client has sent at `level`.
  mutating func acknowledged(_ receipt: APReceipt, at level: Consistency?) {
    guard receipt.version.isOfHolder else { return }
    if receipt.isHeld { counts[.heldReceipts, default: 0] += 1 }
    let name = "held write \(receipt.version)"
    if isAcknowledged.updateValue(true, forKey: receipt.version) == false {
      findings.append((.acknowledgedWrite, "\(name) was acknowledged, but removed undelivered"))
    }
    if level != .one { findings.append((.acknowledgedWrite, "\(name) was not sent at 'one'")) }
    guard !durable.contains(receipt.version) else { return }
    findings.append((.sentBeforeDurable, "\(name) was acknowledged before it was durable"))
  }

  /// Describes the writes that are still held.
  var undelivered: [String] {
    nodes.flatMap(\.writes).map { "write \($0.version) of key \($0.record.name.key) is still held" }
  }
}

extension Version {
  /// Whether a holder has assigned this version.
  var isOfHolder: Bool {
    replica.ordinal >= HolderListing(node: replica.node, epoch: Epoch(0)).replica.ordinal
  }
}

extension ClusterMap {
  fileprivate func isMoving(_ partition: PartitionID) -> Bool {
    replicaSet(of: GroupID(partition: partition))?.move != nil
  }
}
