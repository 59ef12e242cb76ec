import KVBackup
import KVBackupClient
import KVBase
import KVCommand
import KVLeaderless
import KVPlacement
import KVState

/// Checks one attempt of a backup against the commits and acknowledgements that the observer saw.
struct BackupChecks {
  /// The contents of one replica's view.
  struct View {
    var node: NodeID
    /// See `BackupReply.page`.
    var state: Bytes
    var page: BackupPage
  }

  /// The latest write to each ap key that was acknowledged at `quorum` or `all` before the holds.
  private var acknowledged: [(name: KeyName, update: ObservedUpdate)] = []
  /// The last committed index of each group when the releases were sent.
  private var commitIndexes: [LogIndex] = []

  mutating func willHold(_ world: World) {
    acknowledged = world.observer.ap.names.compactMap { name in
      let writes = world.observer.ap.updates[name]?.filter { $0.isAcknowledged && !$0.isLevelOne }
      return writes?.max { $0.version < $1.version }.map { (name, $0) }
    }
  }

  mutating func willRelease(_ world: World) {
    commitIndexes = world.observer.raft.groups.map { LogIndex(UInt64($0.committed.count)) }
  }

  /// Checks that every group's hold was still its last committed entry when all ap views were open.
  func checkInstant(of cut: BackupCut, _ world: World) {
    // A snapshot holds only some groups. The checks of its records show whether they suffice.
    let isPartial: Bool = world.options.profile.takesSnapshots
    let holds: [LogIndex] = commitIndexes.indices.compactMap {
      cut.holds[GroupID(UInt32($0))] ?? (isPartial ? commitIndexes[$0] : nil)
    }
    guard holds != commitIndexes else { return }
    world.violate(
      .backup,
      "a cut was accepted with holds at \(holds), but the groups had committed up to "
        + "\(commitIndexes) before the releases were sent")
  }

  /// Reads and checks the views of all replicas, because the backup could copy any of them.
  func checkViews(of cut: BackupCut, _ map: ClusterMap, _ reader: ViewReader, _ world: World)
    async throws
  {
    var cut = cut
    for (at, set) in map.replicaSets.enumerated() {
      let group = GroupID(UInt32(at))
      let held: [View] = try await Self.heldViews(of: group, in: cut, on: set.nodes, reader)
      if let first = held.first {
        let what = "the view of \(group) on \(first.node)"
        for other in held where other.page != first.page {
          world.violate(.backup, "\(what) differs from the view on \(other.node)")
        }
        try Self.checkCP(first.page.rows, group, cut, what, world)
      }
      guard let partition = group.partition, !cut.apViews.isEmpty else { continue }
      let views = try await Self.views(of: group, .ap, on: cut.apViews.keys.sorted(), reader)
      cut.apViews = cut.apViews.filter { node, _ in views.contains { $0.node == node } }
      try checkMerges(of: views, partition, cut, map, world)
    }
  }

  func checkFiles(of backup: SimulatedBackup, _ cut: BackupCut, _ world: World) throws {
    let map = backup.manifest.map
    let rows = try map.partitionIDs.flatMap { try backup.rows(of: $0, .cp) }
    let balances = try rows.filter { $0.keyspace == .default && Bank.range.contains($0.key) }
      .map { try RecordFormat.decode($0.value) }
    if Bank.total(of: balances) != 0 || rows.contains(where: { $0.keyspace == .transactions }) {
      world.violate(.backup, "a backup has a part of a transaction; the balances are \(balances)")
    }
    for (partition, stored) in zip(map.partitionIDs, backup.manifest.partitions) {
      let what = "the files of \(partition)"
      let group = GroupID(partition: partition)
      try Self.checkCP(backup.rows(of: partition, .cp), group, cut, what, world)
      try checkAP(backup.rows(of: partition, .ap), stored.ap, partition, map, what, world)
    }
  }

  /// A resent hold commits a second entry, at which a replica replaces its view.
  static func heldViews(
    of group: GroupID, in cut: BackupCut, on nodes: [NodeID], _ reader: ViewReader
  )
    async throws -> [View]
  {
    try await views(of: group, .cp, on: nodes, reader).filter {
      var state = ByteReader($0.state)
      return try GroupMetaFormat.progress(from: &state).index == cut.holds[group]
    }
  }

  /// Omits the nodes that do not deliver their whole view.
  private static func views(
    of group: GroupID, _ plane: Plane, on nodes: [NodeID], _ reader: ViewReader
  ) async throws -> [View] {
    var reader = reader
    var views: [View] = []
    for node in nodes {
      var view = View(node: node, state: Bytes(), page: BackupPage())
      var next: KeyName?
      do {
        repeat {
          let page = try await reader.read(group, plane, on: node, from: next)
          // The state of the last page shows whether the view was replaced in the meantime.
          view.state = page.state
          for row in page.content.rows { view.page.append(row) }
          next = page.next
        } while next != nil
        views.append(view)
      } catch is ViewReader.Unavailable {}
    }
    return views
  }

  /// Checks that a group's records follow from its log up to its hold. The model of the log omits
  /// the writes of sagas.
  private static func checkCP(
    _ rows: [BackupPage.Row], _ group: GroupID, _ cut: BackupCut, _ what: String, _ world: World
  ) throws {
    let index = cut.holds[group] ?? .zero
    if rows.contains(where: { $0.keyspace == .staging }) {
      world.violate(.backup, "rows of an unfinished large write in \(what) at entry \(index)")
    }
    if world.options.profile.hasLargeWrites {
      let records = try rows.map { ($0.keyspace, $0.key, try RecordFormat.decode($0.value)) }
      if let finding = world.observer.redis.check(records, of: group, at: index) {
        world.violate(finding.check, "\(what) at entry \(index): \(finding.what)")
      }
    }
    let plain = try rows.filter { SagaChecks.isOrdinaryKey($0.keyspace, $0.key) }
      .map { (keyspace: $0.keyspace, key: $0.key, try RecordFormat.decode($0.value)) }
    if let difference = world.observer.effects.difference(plain, group, at: index) {
      world.violate(.backup, "wrong records in \(what) at entry \(index): \(difference)")
    }
  }

  /// Checks the merge of every subset of the views that the cut accepts, because any node can fail
  /// while its view is copied.
  private func checkMerges(
    of views: [View], _ partition: PartitionID, _ cut: BackupCut, _ map: ClusterMap, _ world: World
  ) throws {
    for failures in 0..<(1 << views.count) {
      var remaining = cut
      for at in views.indices where failures & (1 << at) != 0 {
        remaining.apViews[views[at].node] = nil
      }
      guard let nodes = try? remaining.apSources(of: partition, in: map, allowsGap: false) else {
        continue
      }
      let sources = views.filter { nodes.contains($0.node) }
      var merge = APMerge(try sources.map { try APRowFormat.progress($0.state) })
      for (at, view) in sources.enumerated() { merge.add(view.page, isLast: true, from: at) }
      var rows: [BackupPage.Row] = []
      while !merge.isDone {
        if let row = try merge.next() { rows.append(row) }
      }
      try checkAP(rows, merge.progress, partition, map, "the merged views of \(nodes)", world)
    }
  }

  /// The keyspace's conflict policy must be `lastWriteWins`.
  private func checkAP(
    _ rows: [BackupPage.Row], _ progress: APProgress, _ partition: PartitionID, _ map: ClusterMap,
    _ what: String, _ world: World
  ) throws {
    var records: [KeyName: APRecord] = [:]
    for row in rows { records[KeyName(row.keyspace, row.key)] = try APRecord(decoding: row.value) }
    for (name, update) in acknowledged
    where Ring.partition(of: name.key, partitions: map.partitions) == partition {
      // Only a write at or below the stable time can have been purged.
      let stable = world.observer.ap.updates[name]?.filter { $0.version.time <= progress.stable }
      if update.isAccountedFor(by: records[name], among: stable ?? [], progress.purge) { continue }
      world.violate(
        .backup,
        "write \(update.version) of key \(name.key) was acknowledged at quorum before the cut, "
          + "but \(what) have versions \(records[name]?.live.map(\.version) ?? [])")
    }
  }
}
