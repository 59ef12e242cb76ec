internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract
internal import KVWatch
internal import KVWire

/// Connects `Watches` to the cp engine and the cluster map. Only the host's worker serves watches.
/// It gets the changes and the status of the other workers' replicas from their reports.
struct WatchRouter: Sendable {
  var watches: Watches
  /// The number of dropped keyspaces whose polls have been failed.
  private var droppedCount = 0
  /// When each keyspace last had a poll for its changes. Used only for lookups.
  private var lastPolls: [KeyspaceID: Instant] = [:]
  /// The partitions in each other worker's last summary. Used only for lookups.
  private var reported: [Int: [PartitionID]] = [:]

  init(_ configuration: NodeConfiguration, recovery: NodeRecovery) {
    watches = Watches(feedBytes: configuration.watchFeedBytes, recovery: recovery)
  }

  /// Admits a poll, or returns the error for it.
  mutating func poll(
    _ watch: WatchRequest, deadline: TimeAmount?, caller: Caller, _ router: RequestRouter,
    now: Instant, _ status: NodeStatus, _ cp: inout CPEngine
  ) -> Failure? {
    guard router.isAdmitted else { return router.notServing }
    let partitions = router.map.partitions
    if let unknown = watch.cursors.first(where: { $0.partition.rawValue >= partitions }) {
      return Refusals.malformed(
        "there is no partition \(unknown.partition.rawValue): the cluster has \(partitions)")
    }
    if watch.content == .changes { lastPolls[watch.keyspace] = now }
    for cursor in watch.cursors { refresh(cursor.partition, now: now, status, &cp) }
    return watches.poll(watch, deadline: deadline, caller: caller, now: now, status)
  }

  /// Whether a watch of the keyspace may be running. Watchers prefer to poll a partition's leader.
  func isWatched(_ keyspace: KeyspaceID, now: Instant) -> Bool {
    lastPolls[keyspace].map { now < $0 + .seconds(90) } ?? false
  }

  mutating func tick(now: Instant, _ status: NodeStatus, _ cp: inout CPEngine) {
    guard watches.pollCount > 0 else { return }
    for partition in watches.watchedPartitions { refresh(partition, now: now, status, &cp) }
    watches.tick(now: now)
  }

  private mutating func refresh(
    _ partition: PartitionID, now: Instant, _ status: NodeStatus, _ cp: inout CPEngine
  ) {
    guard status.workers.owns(partition) else {
      watches.include(partition)
      if status.isShuttingDown { watches.update(partition, nil) }
      return
    }
    var replica = cp.watch(GroupID(partition: partition), now: now)
    if status.isShuttingDown { replica?.isAvailable = false }
    watches.update(partition, replica)
  }

  /// Replaces the status of all replicas of another worker.
  mutating func update(_ replicas: [(group: GroupID, replica: WatchedReplica)], of worker: Int) {
    let partitions = replicas.compactMap(\.group.partition)
    if let earlier = reported.updateValue(partitions, forKey: worker), earlier != partitions {
      for gone in earlier where !partitions.contains(gone) { watches.update(gone, nil) }
    }
    for (partition, status) in zip(partitions, replicas) {
      watches.update(partition, status.replica)
    }
  }

  mutating func finishTurn(
    _ router: RequestRouter, now: Instant, _ outputs: inout NodeOutputs
  ) {
    if watches.pollCount > 0, router.map.dropped.count != droppedCount {
      droppedCount = router.map.dropped.count
      watches.failPolls(of: router.map.dropped, &outputs)
    }
    watches.finishTurn(now: now, &outputs)
  }

  /// Ends the polls of the clients that are being sent a GOAWAY. Such a client may have lost the
  /// permission to read later changes.
  mutating func endPollsOfDismissedClients(_ outputs: inout NodeOutputs) {
    for at in outputs.frames.indices where outputs.frames[at].type == .goaway {
      let connection = outputs.frames[at].connection
      watches.endPolls(of: connection, &outputs)
    }
  }
}
