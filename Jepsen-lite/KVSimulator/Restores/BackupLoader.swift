import KVBackup
import KVBase
import KVClientCore
import KVCommand
import KVState
import KVWire

/// Sends the entries of `kvctl backup restore` to a new cluster, and repeats those that fail.
///
/// Meanwhile, a reader scans one node's replicas, and must find all restored rows or none. That
/// node is briefly cut off from the meta group's leader, so that its map lags behind its groups.
struct BackupLoader {
  private static let pagesPerPartition = 3
  private static let lag: UInt64 = 300_000_000

  private let backup: SimulatedBackup
  private let readNode: Int
  /// Tracks the stages. It is `nil` until the cluster has accepted the start.
  private var map: ClusterMap?
  /// The remaining entries of each group, and the call of the first one.
  private var queues: [(group: GroupID, entries: [RestoreEntry], call: CallID?)] = []
  /// The meta group's entry that follows the queues.
  private var stageEnd: RestoreEntry?
  private var reads: [CallID?]
  private var blocked: (leader: Int, until: UInt64)?

  init(_ backup: SimulatedBackup, readNode: Int) {
    (self.backup, self.readNode) = (backup, readNode)
    reads = backup.rows.map { _ in nil }
  }

  var isDone: Bool { map != nil && map?.restore == nil && blocked == nil }

  mutating func advance(_ client: PolledClient, newest: ClusterMap?, _ world: World) {
    if let (leader, until) = blocked, world.time >= until {
      world.transports.network.unblock(from: leader, to: readNode, time: world.time)
      world.drainNetwork()
      blocked = nil
    }
    for at in queues.indices {
      guard let outcome = queues[at].call.flatMap(client.takeOutcome) else { continue }
      queues[at].call = nil
      if map == nil {
        // The start is planned again, because the map's epoch may have changed.
        queues[at].entries = []
      } else if case .applied(.done, _) = outcome {
        let entry = queues[at].entries.removeFirst()
        if queues[at].group == .meta { _ = map?.apply(entry) }
      }
    }
    queues.removeAll { $0.entries.isEmpty }
    if queues.isEmpty { plan(newest, world) }
    for (at, queue) in queues.enumerated() where queue.call == nil {
      queues[at].call = client.call(.restore(.entry(queue.entries[0]), queue.group, nil), in: world)
    }
  }

  private mutating func plan(_ newest: ClusterMap?, _ world: World) {
    if map == nil, newest?.restore != nil { map = newest }
    if let entry = stageEnd.take() {
      queues = [(.meta, [entry], nil)]
      guard case .install = entry.step, let leader = world.leader(of: 0)?.node, leader != readNode
      else { return }
      world.transports.network.block(from: leader, to: readNode)
      blocked = (leader, world.time + Self.lag)
    } else if let map {
      if let state = map.restore { planStage(state, dropped: map.dropped) }
    } else if let newest, newest.version >= .second {
      let offset = UInt64(world.options.profile.wallOffsetMilliseconds)
      let start = backup.manifest.startStep(
        highestVersion: backup.manifest.partitions.map(\.cp.recordVersion.rawValue).max() ?? 0,
        wallMilliseconds: SimulatedClock.wallStart + offset + world.time / 1_000_000)
      queues = [(.meta, [RestoreEntry(newest.epoch, start)], nil)]
    }
  }

  private mutating func planStage(_ state: RestoreState, dropped: KeyspaceIDSet) {
    let manifest = backup.manifest
    for (at, rows) in backup.rows.enumerated() {
      let partition = PartitionID(UInt16(at))
      let (steps, end): ([RestoreEntry.Step], RestoreEntry.Step) =
        switch state.stage {
        case .checking: ([.lock], manifest.installStep(access: AccessTable()))
        case .loading: (Self.pages(of: rows), .resume)
        case .resuming: ([manifest.activationStep(of: partition, state, dropped: dropped)], .finish)
        case .cancelling: ([.unlock], .finish)
        }
      stageEnd = RestoreEntry(state.attempt, end)
      let entries = steps.map { RestoreEntry(state.attempt, $0) }
      if !entries.isEmpty { queues.append((GroupID(partition: partition), entries, nil)) }
    }
  }

  private static func pages(of rows: [BackupPage.Row]) -> [RestoreEntry.Step] {
    let size = rows.count / pagesPerPartition + 1
    return stride(from: 0, to: rows.count, by: size).map { start in
      var page = BackupPage()
      for row in rows[start...].prefix(size) { page.append(row) }
      return .rows(page.encoded)
    }
  }

  /// `client` must be pinned to the node that is read.
  mutating func read(_ client: PolledClient, _ world: World) {
    let prefix = Bytes(RestoreWatcher.prefix)
    let scan = ScanCommand(
      keyspace: .default, from: prefix, to: KeyRange(prefix: prefix).to, descending: false,
      keysOnly: true, limit: Limits.pageRecords)
    var options = CallOptions(timeout: .milliseconds(50))
    options.consistency = .stale
    for (at, rows) in backup.rows.enumerated() where map != nil {
      let outcome = reads[at].flatMap(client.takeOutcome)
      guard reads[at] == nil || outcome != nil else { continue }
      reads[at] = client.call(.partitionPage(PartitionID(UInt16(at)), scan), options, in: world)
      guard case .page(let page)? = outcome, page.next == nil else { continue }
      let (found, all) = (page.records.count, rows.count { $0.key.hasPrefix(prefix) })
      guard found != 0, found != all else { continue }
      world.violate(.readContent, "a scan found \(found) of the \(all) restored rows of p\(at)")
    }
  }
}
