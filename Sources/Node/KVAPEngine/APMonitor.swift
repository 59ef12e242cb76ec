internal import KVBase
internal import KVLeaderless
internal import KVState
internal import KVWire

/// Tracks how far anti-entropy is behind on a replica: the approximate age of the oldest write that
/// no round has confirmed yet. The lag is zero if there is no such write.
struct StableLag: Sendable {
  private var since: HybridTime?

  init(_ status: APStatus) {
    guard status.latest > status.stable else { return }
    since = status.stable > .zero ? status.stable : status.latest
  }

  mutating func update(_ status: APStatus) {
    // Count from the new write, so that a long-idle partition does not suddenly appear to lag.
    since = status.latest > status.stable ? max(since ?? status.latest, status.stable) : nil
  }

  func milliseconds(now: HybridTime) -> UInt64 {
    since.map { now.milliseconds - min(now, $0).milliseconds } ?? 0
  }
}

/// Logs conditions of the node's ap replicas that an operator should know about: pending hints
/// and stalled tombstone purging. Each is logged once when it starts and once when it ends.
struct APMonitor: Sendable {
  /// Describes the partition whose anti-entropy is furthest behind.
  struct PartitionLag: Sendable {
    var partition: PartitionID
    var milliseconds: UInt64
    /// A description of which replicas of the partition are reachable.
    var reachability: String
  }

  private static let interval = TimeAmount.seconds(1)
  private static let lagThreshold = TimeAmount.seconds(60)

  private var startedAt: Instant?
  private var nextAt = Instant.zero
  private var nodesWithHints: [NodeID] = []
  private var isStalled = false

  mutating func isDue(now: Instant) -> Bool {
    guard now >= nextAt else { return false }
    if startedAt == nil { startedAt = now }
    nextAt = now + Self.interval
    return true
  }

  mutating func observe(
    _ report: APReport, _ lag: PartitionLag?, now: Instant, _ events: inout [NodeEvent]
  ) {
    for hints in report.hints where !nodesWithHints.contains(hints.node) {
      events.append(
        .note(
          .info,
          "storing hints for node \(hints.node.rawValue); they will be delivered when it is "
            + "reachable and accepts writes"))
    }
    for node in nodesWithHints where !report.hints.contains(where: { $0.node == node }) {
      events.append(.note(.info, "no hints are pending for node \(node.rawValue) any more"))
    }
    nodesWithHints = report.hints.map(\.node)
    observe(lag, now: now, &events)
  }

  private mutating func observe(
    _ lag: PartitionLag?, now: Instant, _ events: inout [NodeEvent]
  ) {
    // Do not warn just after startup. The lag may date from before the restart, and anti-entropy
    // needs time to catch up.
    let isLate = lag.map { $0.milliseconds > Self.lagThreshold.milliseconds } ?? false
    let isNew = now - (startedAt ?? now) <= Self.lagThreshold
    guard isLate != isStalled, !isLate || !isNew else { return }
    isStalled = isLate
    guard isLate, let lag else {
      return events.append(.note(.info, "tombstone purging in ap keyspaces has resumed"))
    }
    events.append(
      .note(
        .warning,
        "tombstones in ap keyspaces have not been purged for \(lag.milliseconds / 1000) s; "
          + "purging requires all replicas to be reachable, and all nodes if a keyspace is sloppy "
          + "(partition \(lag.partition.rawValue): \(lag.reachability))"))
  }
}
