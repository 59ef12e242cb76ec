internal import KVBase
internal import KVLeaderless
internal import KVNodeContract

/// The invariants of the ap engine on one node. `KVSimulator.APChecks` checks those between nodes.
///
/// These are always checked, by `require`. No peer, disk or client can violate them.
///
/// 1. A replica commits a stable time only at or below its write fence. Otherwise it could accept
///    an update that is older than a purged tombstone.
/// 2. The log reports only appended records as durable. Otherwise a replica could acknowledge a
///    write that a crash can lose.
/// 3. `HybridClock.mark` never falls below a low-water mark that was reported. Otherwise the node
///    could assign a version at or below the stable time.
///
/// These are checked in simulations, by `check`.
///
/// 4. The stable time is at most the write fence, for the reason given in 1.
/// 5. The records after the last applied one have consecutive sequence numbers, first the durable
///    ones and then the others. The state store skips a number that it has already applied.
/// 6. Deferred actions are in log order, and each waits for a record that is appended but not
///    applied. Otherwise an action would run late or never.
/// 7. An open write with a version from this node's clock is above every low-water mark that its
///    replica has reported, so no anti-entropy round covers it. It is also at or below the clock
///    and the durable ceiling, so its version is not assigned again after a crash.
/// 8. Each counter of `APSharedState` equals the sum of the resources that it counts, and the
///    pending queries are within their limit. A counter that drifts changes a limit permanently.
///
/// The clock can be above the ceiling, because it follows other nodes' clocks. The write fence can
/// be above the ceiling too, because a new replica takes its fence from another node's clock.
enum APInvariants {
  /// Traps if `condition` is false, unless a fault is planted, which is left for the simulator's
  /// checks to find.
  static func require(_ condition: Bool, _ message: @autoclosure () -> String) {
    precondition(condition || FaultPlanting.isAnyPlanted, message())
  }

  static func check(_ replicas: [APReplica], _ node: APSharedState) {
    if let broken = brokenInvariant(replicas, node) { require(false, broken) }
  }

  /// Describes the first violation of invariants 4 to 8, or returns `nil` if there is none.
  static func brokenInvariant(_ replicas: [APReplica], _ node: APSharedState) -> String? {
    var sent: [WriteOperation] = []
    for replica in replicas {
      let open = replica.writes.open
      let writes = open.numbers.compactMap { open[$0] }.filter(\.wasSent)
      let marks = (replica.antiEntropy.reportedMark, node.clock.mark)
      if let broken = replica.local.log.brokenInvariant ?? brokenInvariant(of: writes, marks) {
        return "\(replica.partition): \(broken)"
      }
      sent += writes
    }
    func sum(_ count: (APReplica) -> Int) -> Int { replicas.reduce(0) { $0 + count($1) } }
    var counters: [(name: String, value: Int, sum: Int)] = [
      ("bytes of waiting writes", node.waitingBytes, sum { $0.writes.waitingSizes.reduce(0, +) }),
      ("bytes held by reads", node.reads.heldBytes, sum(\.reads.usage.heldBytes)),
      ("unrequested keys", node.reads.unrequestedKeys, sum(\.reads.usage.unrequestedKeys)),
      ("bytes of unapplied entries", node.backlogBytes, sum(\.local.log.backlogBytes)),
    ]
    for (peer, bytes) in node.outstanding {
      var unacknowledged = 0
      for write in sent {
        unacknowledged +=
          write.bytes * write.sentTo.count { $0.node == peer && !write.hasResponded($0) }
      }
      counters.append(("bytes of updates in flight to \(peer)", bytes, unacknowledged))
    }
    if let wrong = counters.first(where: { $0.value != $0.sum }) {
      return "the counter of \(wrong.name) is \(wrong.value), but their sum is \(wrong.sum)"
    }
    guard node.queries.count > NodeLimits.queries else { return nil }
    return "\(node.queries.count) queries are pending, but the limit is \(NodeLimits.queries)"
  }

  private static func brokenInvariant(
    of writes: [WriteOperation], _ marks: (reported: HybridTime, clock: HybridTime)
  ) -> String? {
    for write in writes {
      // A preassigned version may come from another node's clock.
      guard case .assign = write.request.versioning else { continue }
      let time = write.version.time
      if time <= marks.reported || time > marks.clock {
        return "an open write has timestamp \(time), but must be above the reported low-water "
          + "mark \(marks.reported) and at or below the clock's mark \(marks.clock)"
      }
    }
    return nil
  }
}
