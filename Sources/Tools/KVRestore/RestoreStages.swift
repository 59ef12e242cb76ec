internal import KVBackup
internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVLeaderless
internal import KVSaga
internal import KVState
internal import KVWire

/// The work of each stage of a restore. A stage can be repeated from its beginning.
struct RestoreStages: Sendable {
  /// Maximum number of steps, or of pages of rows, in flight.
  private static let window = 8

  let backup: VerifiedBackup
  let cluster: TargetCluster
  let map: ClusterMap
  let state: RestoreState
  /// The users and roles to install.
  let access: AccessTable

  /// Does the work of the current stage, and returns the meta group's step that ends the stage.
  func runCurrent() async throws -> RestoreEntry.Step {
    switch state.stage {
    case .checking:
      do {
        try await forEachPartition { try await send(.lock, to: $0) }
      } catch is TargetCluster.HasSagas {
        return .cancel
      }
      // Locked groups reject writes, so this result is final.
      guard try await cluster.isEmpty() else { return .cancel }
      return backup.manifest.installStep(access: access)
    case .loading:
      var meter = RowMeter("restore", backup.manifest)
      defer { meter.clear() }
      try await load(.cp, &meter)
      guard map.hasHadAPKeyspace else { return .resume }
      try await load(.ap, &meter)
      try await forEachPartition { try await endAPRows(of: $0) }
      return .resume
    case .resuming:
      try await forEachPartition { try await activate($0) }
      for (saga, version) in backup.reservations { try await awaitStep(of: saga, version) }
      return .finish
    case .cancelling:
      try await forEachPartition { try await send(.unlock, to: $0) }
      return .finish
    }
  }

  /// Sends one partition after the other, in descending order of the nodes' store keys, so that
  /// the flushed files do not overlap earlier ones. See docs/internals/restore.md.
  private func load(_ plane: Plane, _ meter: inout RowMeter) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      var started = 0
      for partition in backup.partitions.reversed() {
        var pages = try backup.pages(of: partition, plane)
        while let page = try pages.next() {
          if started >= Self.window { try await tasks.next() }
          started += 1
          tasks.addTask {
            guard plane == .ap else { return try await send(.rows(page.encoded), to: partition) }
            try await sendToReplicas(.apRows(attempt: state.attempt, page.encoded), of: partition)
          }
          meter.add(page)
        }
      }
      for try await _ in tasks {}
    }
  }

  private func endAPRows(of partition: PartitionID) async throws {
    let stored = backup.manifest.partitions[Int(partition.rawValue)].ap
    try await sendToReplicas(
      .apEnd(attempt: state.attempt, stable: stored.stable, clock: backup.clock, stored.purge),
      of: partition)
  }

  private func activate(_ partition: PartitionID) async throws {
    let step = backup.manifest.activationStep(of: partition, state, dropped: map.dropped)
    try await send(step, to: partition)
  }

  /// Waits until a saga no longer needs its reserved version. An earlier anti-entropy round would
  /// raise the stable time above that version, and the saga would be stuck.
  private func awaitStep(of saga: SagaID, _ version: Version) async throws {
    let deadline = ContinuousClock.now + cluster.retryTime
    while try await cluster.record(of: saga)?.reservedVersion == version {
      guard ContinuousClock.now < deadline else {
        throw KVError(
          .rejected, .unavailable,
          "saga '\(saga)' has not written its step to an ap keyspace; \(TargetCluster.advice)")
      }
      try await Task.sleep(for: .milliseconds(50))
    }
  }

  private func send(_ step: RestoreEntry.Step, to partition: PartitionID) async throws {
    let entry = RestoreEntry(state.attempt, step)
    try await cluster.send(.entry(entry), to: GroupID(partition: partition))
  }

  private func sendToReplicas(_ request: RestoreRequest, of partition: PartitionID) async throws {
    let group = GroupID(partition: partition)
    try await withThrowingDiscardingTaskGroup { tasks in
      for replica in map.replicaSet(of: group)?.voters ?? [] {
        tasks.addTask { try await cluster.send(request, to: group, on: replica.node) }
      }
    }
  }

  private func forEachPartition(
    _ body: @escaping @Sendable (PartitionID) async throws -> Void
  ) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for (started, partition) in backup.partitions.enumerated() {
        if started >= Self.window { try await tasks.next() }
        tasks.addTask { try await body(partition) }
      }
      for try await _ in tasks {}
    }
  }
}
