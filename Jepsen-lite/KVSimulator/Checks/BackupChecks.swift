internal import KVBackup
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
    let holds = commitIndexes.indices.compactMap { cut.holds[GroupID(UInt32($0))] }
    guard holds != commitIndexes else { return }
    world.violate(
      .backup,
      "a cut was accepted with holds at \(holds), but the groups had committed up to "
        + "\(commitIndexes) before the releases were sent")
  }

  /// Checks that a group's views are equal, and that their records follow from the log up to
  /// `index`. The model of the log omits the writes of sagas.
  static func checkCP(_ views: [View], _ group: GroupID, at index: LogIndex, _ world: World) throws
  {
    let what = "the view of \(group) at entry \(index) on \(views[0].node)"
    for other in views where other.page != views[0].page {
      world.violate(.backup, "\(what) differs from the view on \(other.node)")
    }
    let records = try views[0].page.rows.filter { SagaChecks.isOrdinaryKey($0.keyspace, $0.key) }
      .map { (keyspace: $0.keyspace, key: $0.key, try RecordFormat.decode($0.value)) }
    if let difference = world.observer.effects.difference(records, group, at: index) {
      world.violate(.backup, "wrong records in \(what): \(difference)")
    }
  }

  /// Checks the merge of every subset of the views that the cut accepts, because any node can fail
  /// while its view is copied. The keyspace's conflict policy must be `lastWriteWins`.
  func checkAP(
    _ views: [View], _ partition: PartitionID, _ cut: BackupCut, _ map: ClusterMap, _ world: World
  ) throws {
    let writes = acknowledged.filter {
      Ring.partition(of: $0.name.key, partitions: map.partitions) == partition
    }
    for failures in 0..<(1 << views.count) {
      var remaining = cut
      for at in views.indices where failures & (1 << at) != 0 {
        remaining.apViews[views[at].node] = nil
      }
      guard let nodes = try? remaining.apSources(of: partition, in: map, allowsGap: false) else {
        continue
      }
      let (records, progress) = try Self.merge(views.filter { nodes.contains($0.node) })
      for (name, update) in writes {
        // Only a write at or below the stable time can have been purged.
        let stable = world.observer.ap.updates[name]?.filter { $0.version.time <= progress.stable }
        if update.isAccountedFor(by: records[name], among: stable ?? [], progress.purge) {
          continue
        }
        world.violate(
          .backup,
          "write \(update.version) of key \(name.key) was acknowledged at quorum before the cut, "
            + "but the merged views of \(nodes) have versions "
            + "\(records[name]?.live.map(\.version) ?? [])")
      }
    }
  }

  private static func merge(_ views: [View]) throws -> ([KeyName: APRecord], APProgress) {
    var merge = APMerge(try views.map { try APRowFormat.progress($0.state) })
    for (at, view) in views.enumerated() { merge.add(view.page, isLast: true, from: at) }
    var merged: [KeyName: APRecord] = [:]
    while !merge.isDone {
      guard let row = try merge.next() else { continue }
      merged[KeyName(row.keyspace, row.key)] = try APRecord(decoding: row.value)
    }
    return (merged, merge.progress)
  }
}
