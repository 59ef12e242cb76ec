internal import KVBase
internal import KVLeaderless
internal import KVNodeContract

/// The invariants of the ap engine on one node. `KVSimulator.APChecks` checks those between nodes.
///
/// `requireInvariant` always checks these. No peer, disk, clock or client can violate them.
///
/// - A replica commits a stable time only at or below its write fence. Otherwise it could accept
///   an update that is older than a purged tombstone.
/// - The log reports only appended records as durable. Otherwise a replica could acknowledge a
///   write that a crash can lose.
/// - `HybridClock.mark` never falls below a low-water mark that was reported. Otherwise the node
///   could assign a version at or below the stable time.
/// - Assigned timestamps increase, and so do the cluster versions in a replica's log.
/// - A write gets its version once, is then stored locally once, and is closed only after that.
///   Only an unsent write is removed without being closed, because closing stores its hints.
/// - Actions are deferred in log order, and a read is deferred only for an unapplied write.
/// - A replica gets only the apply results of its own partition, and is cleared only after it has
///   left that partition.
/// - A round or a scrub step starts only after the previous one has ended.
/// - Each key of a multi-get finishes once.
/// - No more of a resource is released than is held.
///
/// These are checked in simulations and tests, by `brokenInvariant`.
///
/// - The stable time is at most the write fence.
/// - The records after the last applied one have consecutive sequence numbers, first the durable
///   ones and then the others. The state store skips a number that it has already applied.
/// - Deferred actions are in log order, and each waits for a record that is appended but not
///   applied. Reads also wait only for appended records. Otherwise they would run late or never.
/// - An open write with a version from this node's clock is above every low-water mark that its
///   replica has reported, so no anti-entropy round covers it. It is also at or below the clock
///   and the durable ceiling, so its version is not assigned again after a crash.
/// - The queue for timestamps has every unsent write once, and no sent one.
/// - An unfinished multi-get is reading at least one key, because only its keys time out.
/// - Each replica is stored at the index of its partition. `ActivePartitions` keeps it awake while
///   it has open operations, and lists it as waiting while it has unsent writes.
/// - Each counter of `APSharedState` equals the sum of the resources that it counts. A counter that
///   drifts changes a limit permanently.
/// - The open writes, the open reads and the pending queries are within their limits.
///
/// The clock can be above the ceiling, because it follows other nodes' clocks. The write fence can
/// be above the ceiling too, because a new replica takes its fence from another node's clock.
enum APInvariants {
  /// Describes the first violated invariant, or returns `nil` if there is none. `replicas` is
  /// indexed by partition.
  static func brokenInvariant(
    of replicas: [APReplica?], scheduledBy active: ActivePartitions, sharing shared: APSharedState
  ) -> String? {
    var sent: [WriteOperation] = []
    var sums = ResourceUsage().counters
    for at in replicas.indices {
      guard let replica = replicas[at] else { continue }
      var broken = replica.local.log.brokenInvariant ?? brokenSchedule(of: replica, at: at, active)
      if !replica.isDrained || !replica.reads.groups.isEmpty {
        let open = replica.writes.open
        let writes = open.numbers.compactMap { open[$0] }.filter(\.wasSent)
        let marks = (replica.antiEntropy.reportedMark, shared.clocks.hybrid.mark)
        broken =
          broken ?? brokenTimestamp(of: writes, marks) ?? brokenWrites(replica.writes)
          ?? brokenReads(replica.reads)
        sent += writes
        for (index, counter) in replica.usage.counters.enumerated() {
          sums[index].value += counter.value
        }
      }
      if let broken { return "\(replica.partition): \(broken)" }
    }
    return brokenCounter(of: shared, sums: sums.map(\.value), sent: sent)
      ?? exceeded(NodeLimits.queries, by: shared.queries.count, "queries")
  }

  private static func brokenSchedule(
    of replica: APReplica, at: Int, _ active: ActivePartitions
  ) -> String? {
    guard Int(replica.partition.rawValue) == at else { return "the replica is at index \(at)" }
    if replica.writes.isAnyWaiting, !active.waiting.contains(at) {
      return "writes wait for timestamps, but clock responses do not wake the replica"
    }
    if !replica.writes.isEmpty || !replica.reads.isEmpty, !active.awake.contains(at) {
      return "operations are open, but ticks skip the replica"
    }
    return nil
  }

  private static func brokenTimestamp(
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

  private static func brokenWrites(_ writes: APWrites) -> String? {
    let queued = writes.awaitingTimestamp.filter { writes.open[$0] != nil }
    let unsent = writes.open.numbers.filter { writes.open[$0]?.wasSent == false }
    return brokenQueue(queued, unsent: unsent)
      ?? exceeded(APLimits.operations, by: writes.open.count, "writes")
  }

  static func brokenQueue(_ queued: [UInt64], unsent: [UInt64]) -> String? {
    guard queued.sorted() != unsent.sorted() else { return nil }
    return "writes \(queued) wait for timestamps, but the unsent writes are \(unsent)"
  }

  private static func brokenReads(_ reads: APReads) -> String? {
    var reading: Set<UInt64> = []
    for number in reads.keys.numbers {
      if case .part(let group, _)? = reads.keys[number]?.caller { reading.insert(group) }
    }
    if let stuck = reads.groups.numbers.first(where: { !reading.contains($0) }) {
      return "multi-get \(stuck) is unfinished, but reads no key"
    }
    return exceeded(APLimits.operations, by: reads.keys.count, "reads")
  }

  /// `sums` has the replicas' total for each element of `ResourceUsage.counters`.
  private static func brokenCounter(
    of shared: APSharedState, sums: [Int], sent: [WriteOperation]
  ) -> String? {
    var counters = zip(shared.usage.counters, sums).map {
      (name: $0.name, value: $0.value, sum: $1)
    }
    for (peer, bytes) in shared.inFlight.byNode {
      var unacknowledged = 0
      for write in sent {
        unacknowledged +=
          write.bytes * write.sentTo.count { $0.node == peer && !write.hasResponded($0) }
      }
      counters.append(("bytes of updates in flight to \(peer)", bytes, unacknowledged))
    }
    guard let wrong = counters.first(where: { $0.value != $0.sum }) else { return nil }
    return "the counter of \(wrong.name) is \(wrong.value), but their sum is \(wrong.sum)"
  }

  private static func exceeded(_ limit: Int, by count: Int, _ what: String) -> String? {
    count > limit ? "\(count) \(what) are pending, but the limit is \(limit)" : nil
  }
}
