internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVDriver
internal import KVHost
internal import KVMetrics
internal import KVNodeContract
internal import KVNodeCore
internal import KVWire

/// The values that the event loop owns, copied so that another thread can render them.
///
/// The values of every label are either fixed or the IDs of the cluster's members. Figures about
/// groups and partitions are aggregated.
struct NodeMetrics: Sendable {
  /// These alarms are exported even while they are not raised.
  private static let alarmKinds: [Alarm.Kind] = [
    .diskLow, .diskFull, .clockSkew, .clockStep, .divergence, .compactionFailed, .certificateExpiry,
    .certificateUnusable, .auditDropping, .diskStalled, .lateHeldWrites, .replicasBehind,
    .writesSlowed, .snapshotSpace, .diskSlow, .networkSlow, .linkBroken, .unknownPeers,
    .cpuSlow, .zoneMismatch, .zoneSpread,
  ]

  private let core: NodeMeasurements
  let requests: RequestMetrics
  private let events: EventCounts
  private let syncs: LatencyHistogram
  private let largeWriteRows: Int
  private let clientLimit: Int
  private let configuredReserve: Int?
  private var report: NodeReport { core.report }

  init(_ worker: isolated Worker, _ configuration: NodeConfiguration) {
    let now = worker.io.now
    core = worker.driver.withCore { core, _ in core.measurements(now: now) }
    requests = worker.driver.requestMetrics
    events = worker.io.eventCounts
    syncs = worker.io.logThread?.syncDurations ?? LatencyHistogram()
    largeWriteRows = worker.largeWriteRows
    clientLimit = configuration.clientLimit
    configuredReserve = configuration.diskReserveBytes
  }

  func write(to writer: inout MetricsWriter) {
    requests.write(to: &writer)
    writeNode(to: &writer)
    writePeers(to: &writer)
    writeRaft(to: &writer)
    writeAP(to: &writer)
    writeHolder(to: &writer)
    writeTransactions(to: &writer)
    writeSagas(to: &writer)
    writeMoves(to: &writer)
    writeStorage(to: &writer)
  }

  private static func seconds(_ milliseconds: some BinaryInteger) -> Double {
    Double(milliseconds) / 1e3
  }

  private func writeNode(to writer: inout MetricsWriter) {
    writer.flag("shutting_down", "Whether the node is shutting down.", core.health.isShuttingDown)
    let raised = core.health.alarms.map(\.kind)
    writer.gauges(
      "alarm", "Whether an alarm is raised.", by: "kind",
      Set(Self.alarmKinds + raised).sorted { $0.name < $1.name }
        .map { ($0.name, raised.contains($0) ? 1 : 0) })
    writer.single(
      "event_loop_utilization_ratio", .gauge, "CPU use of the busiest worker in the last second.",
      Double(report.load) / 1e3)
    writer.single(
      "client_connections", .gauge, "Open client connections.", report.clientConnections)
    writer.single("client_connections_limit", .gauge, "Maximum client connections.", clientLimit)
    writer.single(
      "connections_refused_total", .counter, "Inbound connections closed with a GOAWAY.",
      events.refusedConnections)
    writer.single("watch_polls", .gauge, "Watch requests that wait for changes.", core.watchPolls)
    writer.single(
      "watch_history_bytes", .gauge, "Memory of the changes that are kept for watches.",
      core.watchFeedBytes)
    writer.single("cluster_version", .gauge, "The cluster version.", core.map.version.rawValue)
    writer.single("cluster_members", .gauge, "Nodes in the cluster map.", core.map.members.count)
    writer.single(
      "cluster_map_epoch", .gauge, "The epoch of the cluster map.", report.epoch.rawValue)
    writer.flag("restore_in_progress", "Whether a restore is unfinished.", core.map.restore != nil)
    writer.single(
      "last_backup_time_seconds", .gauge, "When the last backup was completed, or 0.",
      core.map.lastBackupMilliseconds / 1000)
  }

  /// Writes a gauge with a sample for each peer that has a value.
  private func write<Value: Numeric>(
    perPeer name: String, _ help: String, to writer: inout MetricsWriter,
    _ value: (NodeReport.Peer) -> Value?
  ) {
    let samples = report.peers.compactMap { peer in
      value(peer).map { ("\(peer.node.rawValue)", $0) }
    }
    writer.gauges(name, help, by: "peer", samples)
  }

  private func writePeers(to writer: inout MetricsWriter) {
    write(perPeer: "peer_connected", "Whether the peer is connected.", to: &writer) {
      $0.link == .connected ? 1 : 0
    }
    write(perPeer: "peer_up", "Whether gossip reports the peer as up.", to: &writer) {
      $0.member.liveness == .up ? 1 : 0
    }
    // The last measurements of an unreachable peer are out of date.
    write(perPeer: "peer_round_trip_seconds", "Round-trip time to the peer.", to: &writer) {
      $0.member.liveness == .up ? Double($0.member.roundTripMicroseconds) / 1e6 : nil
    }
    write(perPeer: "peer_clock_offset_seconds", "How far the peer's clock is ahead.", to: &writer) {
      $0.member.liveness == .up ? $0.member.clockAheadMilliseconds.map { Self.seconds($0) } : nil
    }
  }

  private func writeRaft(to writer: inout MetricsWriter) {
    let groups = report.groups
    func entries(from: KeyPath<NodeReport.Group, LogIndex>, to: KeyPath<NodeReport.Group, LogIndex>)
      -> UInt64
    {
      groups.reduce(0) { sum, group in
        let low = group[keyPath: from].rawValue
        let high = group[keyPath: to].rawValue
        return sum &+ (high - min(high, low))
      }
    }
    writer.single("raft_groups", .gauge, "Groups with a replica on this node.", groups.count)
    writer.single(
      "raft_groups_led", .gauge, "Groups that this node leads.",
      groups.count { $0.role == .leader })
    writer.single(
      "raft_groups_without_leader", .gauge, "Local groups that know no leader.",
      groups.count { $0.leader == NodeID(0) })
    writer.single(
      "raft_elections_total", .counter, "Elections that this node started.", events.elections)
    writer.single(
      "raft_heartbeat_interval_seconds", .gauge, "Time between the heartbeats of this node.",
      Double(report.timers.heartbeatMilliseconds) / 1000)
    writer.single(
      "raft_election_timeout_seconds", .gauge, "Election timeout, with the round trips added.",
      Double(report.timers.electionMilliseconds) / 1000)
    writer.single(
      "raft_leader_changes_total", .counter, "Changes of the leader of a local group.",
      events.leaderChanges)
    writer.single(
      "raft_uncommitted_entries", .gauge, "Log entries that are not known to be committed.",
      entries(from: \.commit, to: \.last))
    writer.single(
      "raft_apply_lag_entries", .gauge, "Committed entries that are not applied.",
      entries(from: \.applied, to: \.commit))
    write(
      perPeer: "raft_replication_lag_entries",
      "Committed entries of the groups led here that the peer has not acknowledged.", to: &writer
    ) { peer in core.cp.followerLag.first { $0.node == peer.node }?.entries ?? 0 }
    writer.single(
      "raft_snapshots_installed_total", .counter, "Snapshots installed.", events.snapshots)
    writer.single(
      "raft_quarantines_total", .counter, "Local replicas that differed from their majority.",
      core.cp.quarantines)
  }

  private func writeAP(to writer: inout MetricsWriter) {
    let ap = report.apReport
    func hints(_ peer: NodeReport.Peer) -> APReport.Hints? {
      ap.hints.first { $0.node == peer.node }
    }
    write(perPeer: "ap_hints", "Keys with a pending hint for the peer.", to: &writer) {
      hints($0)?.keys ?? 0
    }
    write(perPeer: "ap_hint_bytes", "Approximate size of the hinted records.", to: &writer) {
      hints($0)?.bytes ?? 0
    }
    write(perPeer: "ap_hint_age_seconds", "Approximate age of the oldest hint.", to: &writer) {
      Self.seconds(hints($0)?.ageMilliseconds ?? 0)
    }
    writer.single(
      "ap_stable_time_lag_seconds", .gauge,
      "Age of the oldest write that is not confirmed on all replicas.",
      Self.seconds(ap.stableLagMilliseconds))
    writer.single("ap_tombstones", .gauge, "Tombstones that are not purged.", ap.tombstones)
    writer.single("ap_alarms", .gauge, "Alarms that the local ap replicas have logged.", ap.alarms)
    writer.single(
      "ap_anti_entropy_rounds_total", .counter, "Anti-entropy rounds that this node completed.",
      events.antiEntropyRounds)
    writer.single(
      "ap_repaired_records_total", .counter, "Records that those rounds sent to replicas.",
      events.repairedRecords)
    writer.single(
      "ap_scrubbed_records_total", .counter, "Records that this node compared in full scans.",
      core.scrubbedRecords)
  }

  private func writeHolder(to writer: inout MetricsWriter) {
    let holder = report.holder ?? HolderReport()
    writer.flag("ap_holder_open", "Whether the node may hold writes.", holder.state == .open)
    writer.single("ap_held_writes", .gauge, "Held writes that are not delivered.", holder.writes)
    writer.single("ap_held_bytes", .gauge, "Memory of the held writes.", holder.bytes)
    writer.single(
      "ap_held_limit_bytes", .gauge, "Limit of that memory on a holder.", holder.limitBytes)
    writer.single(
      "ap_held_age_seconds", .gauge, "Age of the oldest held write.",
      Self.seconds(holder.ageMilliseconds))
    writer.single(
      "ap_held_writes_discarded_total", .counter,
      "Held writes discarded with their keyspace or as late.", holder.discarded)
  }

  private func writeTransactions(to writer: inout MetricsWriter) {
    let oldest = report.transaction
    writer.begin(
      "transaction_age_seconds", .gauge,
      "Age of the oldest unfinished transaction across partitions.")
    writer.sample(
      Self.seconds(oldest?.ageMilliseconds ?? 0),
      [("awaited_partition", oldest.map { "\($0.awaited.rawValue)" } ?? "none")])
  }

  private func writeSagas(to writer: inout MetricsWriter) {
    let cp = core.cp
    writer.single(
      "sagas_running", .gauge,
      "Sagas that this node coordinates and that are neither stuck nor waiting.",
      cp.runningSagas)
    writer.single("sagas_stuck", .gauge, "Sagas that need an operator.", cp.stuckSagas)
    writer.begin("sagas_ended_total", .counter, "Sagas that ended with this node as coordinator.")
    writer.sample(cp.completedSagas, [("outcome", "completed")])
    writer.sample(cp.compensatedSagas, [("outcome", "compensated")])
    writer.sample(cp.resolvedSagas, [("outcome", "resolved")])
    writer.single(
      "sagas_out_of_bounds_total", .counter,
      "Ended sagas in which a compensation broke the bounds of its step.", cp.outOfBoundsSagas)
    func write(_ name: String, _ help: String, _ value: (QueueReport) -> Double?) {
      writer.begin(name, .gauge, help)
      for queue in report.queues {
        guard let number: Double = value(queue) else { continue }
        let id: KeyspaceID = queue.queue.keyspace
        writer.sample(
          number,
          [
            ("kind", "\(queue.queue.kind)"),
            ("keyspace", core.map.keyspace(id)?.name ?? "#\(id.rawValue)"),
            ("name", queue.queue.name.string),
          ])
      }
    }
    write("sagas_waiting", "Sagas that this node coordinates and that wait.") { Double($0.count) }
    write("sagas_oldest_wait_seconds", "The longest wait for a claim or a signal.") {
      Self.seconds($0.oldestMilliseconds ?? 0)
    }
    write("tasks_unpolled_seconds", "The time since a worker last polled this node.") {
      $0.queue.kind == .task
        ? Self.seconds($0.unpolledMilliseconds ?? report.uptimeMilliseconds) : nil
    }
  }

  private func writeMoves(to writer: inout MetricsWriter) {
    writer.single(
      "moves_in_progress", .gauge, "Groups of the cluster whose replicas are moving.",
      core.map.replicaSets.count { $0.move != nil })
    writer.flag("moves_paused", "Whether moves are paused.", core.map.movePolicy.isPaused)
    writer.single(
      "replica_received_bytes_total", .counter, "Bytes of snapshots and ap copies received.",
      report.replicas.receivedBytes)
  }

  private func writeStorage(to writer: inout MetricsWriter) {
    func write(perVolume name: String, _ help: String, _ value: (Volume) -> UInt64) {
      let samples = core.gauges.volumes.map { ($0.contents == .log ? "log" : "data", value($0)) }
      writer.gauges(name, help, by: "volume", samples)
    }
    write(perVolume: "disk_size_bytes", "Size of the file system.") { $0.totalBytes }
    write(perVolume: "disk_free_bytes", "Free space, including the ballast file.") { $0.freeBytes }
    write(perVolume: "disk_reserve_bytes", "Free space below which writes are refused.") {
      DiskReserve(totalBytes: $0.totalBytes, configured: configuredReserve).bytes
    }
    writer.flag("disk_stalled", "Whether log writes have stopped completing.", core.isDiskStalled)
    writer.single("log_bytes", .gauge, "Size of the retained log.", report.logBytes)
    writer.single(
      "log_written_bytes_total", .counter, "Bytes written to the log.", core.gauges.logWrittenBytes)
    writer.begin("log_fsync_duration_seconds", .histogram, "Duration of the syncs of the log.")
    writer.sample(syncs)
    writer.single("state_bytes", .gauge, "Size of the state's files.", report.stateBytes)
    writer.single(
      "large_write_rows", .gauge, "Staged parts and cursors of unfinished large writes.",
      largeWriteRows)
    writer.flag(
      "state_backpressure", "Whether writes are held back to avoid a RocksDB write stall.",
      core.gauges.isUnderPressure)
    writer.single(
      "state_reclaimed_bytes_total", .counter, "Bytes freed by compactions of deleted data.",
      core.gauges.compactions.reclaimedBytes)
  }
}
