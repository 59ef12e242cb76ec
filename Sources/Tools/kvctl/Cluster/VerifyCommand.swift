internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl verify` command, which compares the state of the replicas of each Raft group.
enum VerifyCommand {
  /// The number of comparisons of a group after which a replica without a digest is reported. A
  /// healthy replica misses one if it installs a snapshot or restarts at that moment.
  private static let attempts = 2
  /// A leader compares one group at a time, so this many keep the leaders of a few nodes busy.
  private static let groupsAtOnce: Int = 8
  private static let longestPollInterval = Duration.milliseconds(500)
  /// The maximum wait for one comparison. A reply does not show whether the comparison has started,
  /// so the limit must leave time to read a large partition.
  private static let longestWait = Duration.seconds(1800)

  static let command = Kvctl.command(
    "verify", "check that the replicas of cp keyspaces hold the same data",
    examples: [
      ("kvctl verify", "compare the replicas of every partition and of the meta group"),
      ("kvctl verify 7", "compare the replicas of partition 7"),
    ],
    positionals: [Positional("PARTITION", optional: true, "partition number, or meta")],
    notes: [
      "Every replica computes a digest of its state at the same log index, while the cluster keeps"
        + " serving requests. The majority decides which replica differs. That replica stops"
        + " serving, saves its rows in its data directory, and is rebuilt from the majority. For ap"
        + " keyspaces, use 'kvctl repair'.",
      "Exits with 1 if replicas differ. Otherwise exits with 5 if a replica could not be compared.",
    ]
  ) { context in
    let options = try context.options()
    let map = try await context.client.map(options).map
    var groups = map.replicaSets.indices.map { GroupID(UInt32($0)) }
    if let name = context.positional(0)?.lowercased() {
      groups.removeAll { $0.label != name }
      guard !groups.isEmpty else {
        throw UsageError(
          "invalid partition '\(name)': expected 0 to \(map.partitions - 1), or meta")
      }
    }
    var listing = VerificationListing(at: map.version)
    // A node that has missed one comparison gets no second attempt in the later groups.
    var absent: Set<NodeID> = []
    var started: [Task<StateComparison, any Error>] = []
    defer { for task in started { task.cancel() } }
    for (at, group) in groups.enumerated() {
      for next in groups[started.count..<min(groups.count, at + groupsAtOnce)] {
        started.append(
          Task { [client = context.client] in try await compare(next, client, options) })
      }
      do {
        var comparison = try await started[at].value
        for _ in 1..<attempts
        where comparison.differing.isEmpty && !absent.isSuperset(of: comparison.missing.map(\.node))
        {
          comparison = try await compare(group, context.client, options)
        }
        absent.formUnion(comparison.missing.map(\.node))
        listing.add(comparison)
      } catch let error as KVError where error.kind != .permissionDenied {
        listing.add(group, failure: error.message)
      }
    }
    Administration(context).show(listing)
    return listing.exitCode
  }

  private static func compare(
    _ group: GroupID, _ client: Client, _ options: CallOptions
  ) async throws -> StateComparison {
    try await poll(for: longestWait * groupsAtOnce) { after in
      switch await client.perform(.verify(group, after: after), options) {
      case .verify(let step): return step
      case let outcome: throw KVError(outcome)
      }
    }
  }

  /// Repeats `request` until it returns a comparison, and throws if `limit` passes first.
  static func poll(
    for limit: Duration, _ request: (LogIndex?) async throws -> VerificationStep
  ) async throws -> StateComparison {
    let began = ContinuousClock.now
    var after: LogIndex?
    while true {
      switch try await request(after) {
      case .done(let comparison): return comparison
      case .running(let index): after = index
      }
      guard ContinuousClock.now - began < limit else {
        throw KVError(
          .rejected, .unavailable,
          "the comparison did not finish within \(limit.components.seconds) s")
      }
      let interval = .milliseconds(10) + (ContinuousClock.now - began) / 8
      try await Task.sleep(for: min(interval, longestPollInterval))
    }
  }
}
