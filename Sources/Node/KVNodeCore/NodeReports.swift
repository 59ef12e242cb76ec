internal import KVAccess
internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVHost
internal import KVNodeContract
internal import KVWatch
internal import KVWire

/// Describes the node as a whole to clients and to the metrics, from a copy of its parts.
struct NodeReports {
  /// The facts that do not change while the process runs.
  struct Process: Sendable {
    let directoryID: UInt64
    let software: String
    let startedAt: Instant
  }

  let process: Process
  let host: Host
  let services: NodeServices
  let replicas: NodeReplicas

  var clusterView: ClusterView {
    ClusterView(map: host.map, leaders: replicas.leaders(of: host.map.replicaSets.count))
  }

  /// Clients derive readiness from `groupsWithLeader` and ignore `waitsFor`, so a node that cannot
  /// serve data reports no leaders.
  var health: HealthReport {
    let isRestoring = host.map.restore != nil
    let servesData = host.holdsPartitions && !isRestoring && !host.map.awaitsRaise
    let counts = replicas.counts
    var alarms = host.diskAlarms + host.gauges.compactions.alarms + replicas.apAlarms
    alarms += host.gauges.alarms + [replicas.divergenceAlarm].compactMap { $0 }
    return HealthReport(
      node: replicas.status.node,
      groupsWithLeader: servesData && replicas.areKnown ? UInt32(counts.withLeader) : 0,
      groups: UInt32(counts.all), isShuttingDown: host.isShuttingDown,
      waitsFor: isRestoring ? RestoreRefusal.inProgress.text : host.waitsFor,
      alarms: alarms + services.alarms(replicas.status, host.map))
  }

  func redisNodes(own: RedisAddress, now: Instant) -> RedisNodes? {
    let failures = PeerFailures(
      reports: host.peerReports(now: now), contacts: replicas.status.peers,
      unreachable: services.sickness.unreachableByPeer, map: host.map)
    guard failures.reachesMajority(now: now) else { return nil }
    let failed: [NodeID] = failures.reports.filter(failures.hasFailed).map(\.node)
    return RedisNodes(
      own: .init(replicas.status.node, at: own), peers: host.redisPeers(failed: failed, now: now),
      view: clusterView)
  }

  func status(now: Instant) -> NodeReport { status(replicas.statistics, now: now) }

  private func status(_ statistics: CPStatistics, now: Instant) -> NodeReport {
    var report = NodeReport(
      node: replicas.status.node, directoryID: process.directoryID, clusterID: host.clusterID,
      epoch: host.map.epoch, version: process.software,
      uptimeMilliseconds: (now - process.startedAt).milliseconds,
      logBytes: UInt64(max(0, host.gauges.logRetainedBytes)),
      stateBytes: UInt64(max(0, host.gauges.disk.stateBytes)),
      clientConnections: UInt32(clamping: host.clientCount), load: host.gauges.load,
      groups: replicas.groups, peers: host.peerReports(now: now), waitsFor: host.waitsFor,
      apReport: replicas.apReport,
      replicas: ReplicaReport(
        partitionBytes: host.gauges.disk.partitionBytes, freeBytes: host.gauges.disk.freeBytes,
        receivedBytes: replicas.receivedBytes, bytesPerSecond: UInt64(host.transferBytesPerSecond)))
    report.holder = replicas.holderReport
    report.timers = replicas.timerReport
    report.stuckSagas = UInt32(clamping: statistics.stuckSagas)
    report.queues = services.tasks.reports(led: replicas.ledGroups, now: now)
    report.transaction = statistics.oldestTransaction(now: now)
    return report
  }

  func measurements(now: Instant) -> NodeMeasurements {
    let statistics = replicas.statistics
    let watches = services.watchRouter.watches
    return NodeMeasurements(
      report: status(statistics, now: now), health: health, gauges: host.gauges, map: host.map,
      cp: statistics, isDiskStalled: replicas.status.isDiskStalled, watchPolls: watches.pollCount,
      watchFeedBytes: watches.feedBytes, scrubbedRecords: replicas.scrubbedRecords)
  }

  func usage(_ query: UsageQuery, now: Instant) -> UsageRequest.Subject {
    switch query {
    case .load:
      return .load(
        replicas.load, replicas.others.map(\.load), at: now,
        certificateExpiry: host.gauges.certificateExpiry)
    case .sizes:
      let led = replicas.ledGroups.compactMap(\.partition)
      return .sizes(host.map.keyspaces, led.sorted())
    }
  }
}
