internal import KVBackup
package import KVBase
internal import KVCommand
internal import KVLeaderless
package import KVLog
internal import KVNodeContract
package import KVState

/// Builds a backup from the data directories of a cluster that has lost its majority.
///
/// The initializer applies the most up-to-date log of each Raft group, and repairs transactions,
/// sagas and keyspaces. It changes only the survivors' scratch copies. The caller shows `report`,
/// calls `writeBackup`, and removes the copies once it has released this object.
package final class Recovery<Store: StateStore, Log: LogStore> {
  package typealias Survivor = KVRecovery.Survivor<Store, Log>
  private typealias RecoveredGroup = KVRecovery.RecoveredGroup<Store>

  package let report: RecoveryReport
  private let survivors: [Survivor]
  /// Indexed by partition.
  private let groups: [RecoveredGroup?]
  /// The records of the sagas whose coordinator partition has no survivor, indexed by partition.
  private let orphanedSagas: [[SagaRepair.Change]]
  /// The highest version that any survivor has or mentions.
  private let highestVersion: LogIndex

  package init(_ survivors: [Survivor]) throws(StorageError) {
    guard let meta = try Self.recover(.meta, from: survivors),
      let map = meta.state.status.meta, map.isBootstrapped
    else { throw .foreign("none of the data directories has a cluster map") }
    guard map.restore == nil else {
      throw .foreign("the cluster has an unfinished restore: restore that backup again instead")
    }
    var groups: [RecoveredGroup?] = []
    var partitions: [RecoveryReport.Partition] = []
    var traces: [TransactionInventory] = []
    for number in 0..<map.partitions {
      let partition = PartitionID(UInt16(number))
      let cp = try Self.recover(GroupID(partition: partition), from: survivors)
      groups.append(cp?.state)
      partitions.append(.init(cp: cp?.report, ap: Self.apChoice(partition, survivors)))
      traces.append(try Self.transactions(in: partition, cp, survivors))
    }
    let base = groups.compactMap { $0?.progress.versionBase }.max() ?? 0
    let transactions = TransactionRepair(traces)
    var finishes: [LogIndex] = []
    for case (let at, let group?) in groups.enumerated() {
      var entries = transactions.entries(for: traces[at].partition)
      guard !entries.isEmpty, let choice = partitions[at].cp?.choice else { continue }
      // A lost entry may have given one of the next versions to another value of the same key.
      if !choice.isComplete {
        entries.insert(.raiseVersions(above: group.progress.logTimeMilliseconds * 1000), at: 0)
      }
      var finished = try survivors[choice.survivor].append(entries, to: group.key)
      finished.lastVersion = group.lastVersion
      finishes.append(finished.progress.recordVersion)
      groups[at] = finished
    }
    let inventories = try groups.map { group throws(StorageError) in
      try group?.sagas() ?? SagaInventory()
    }
    // The repair of the sagas needs the pinned keyspaces, and can itself add records to keyspaces.
    let known = try Self.keyspaces(map, groups, survivors, sagas: []).map.keyspaces
    let sagas = SagaRepair(inventories, keyspaces: known)
    for (group, changes) in zip(groups, sagas.changes) { try group?.write(changes) }
    orphanedSagas = zip(groups, sagas.changes).map {
      $0 == nil ? $1.sorted { $0.name < $1.name } : []
    }
    let suspects = sagas.suspects
    report = RecoveryReport(
      meta: meta.report, partitions: partitions,
      keyspaces: try Self.keyspaces(map, groups, survivors, sagas: suspects), sagas: suspects,
      transactions: transactions.suspects, unlistedMilliseconds: transactions.unlistedMilliseconds,
      held: survivors.flatMap(\.heldWrites))
    let lastIndexes = survivors.flatMap { survivor in
      (0...map.partitions).compactMap { survivor.replica(of: GroupID(UInt32($0)))?.log.lastIndex }
    }
    let versions = lastIndexes.map { LogIndex($0.rawValue + base) }
    highestVersion = (versions + finishes + inventories.map(\.highestMentioned)).max() ?? .zero
    self.survivors = survivors
    self.groups = groups
  }

  /// Returns `nil` if the group has no survivor.
  private static func recover(
    _ group: GroupID, from survivors: [Survivor]
  ) throws(StorageError) -> (state: RecoveredGroup, report: RecoveryReport.Group)? {
    let map = survivors.compactMap { $0.replica(of: .meta)?.status.meta }.max {
      $0.epoch < $1.epoch
    }
    let logs = survivors.indices.compactMap { at in
      let survivor = survivors[at]
      return survivor.replica(of: group).map {
        SurvivingLog(
          survivor: at, node: survivor.node, outline: $0.log.outline,
          committed: $0.status.appliedIndex,
          isMember: map?.member(survivor.node)?.directoryID == survivor.directoryID,
          isQuarantined: $0.status.isQuarantined)
      }
    }
    guard let choice = LogChoice(among: logs) else { return nil }
    let source = survivors[choice.logSurvivor]
    let time = try source.logTime(of: group, at: choice.confirmedIndex)
    let state = try survivors[choice.survivor].applyWholeLog(of: group, from: source)
    return (state, .init(choice: choice, confirmedMilliseconds: time))
  }

  private static func transactions(
    in partition: PartitionID, _ recovered: (state: RecoveredGroup, report: RecoveryReport.Group)?,
    _ survivors: [Survivor]
  ) throws(StorageError) -> TransactionInventory {
    var inventory = TransactionInventory(partition)
    guard let (state, report) = recovered else { return inventory }
    let choice = report.choice
    let group = GroupID(partition: partition)
    let base = survivors[choice.survivor].replica(of: group)?.log.outline.baseIndex ?? .zero
    let table = try state.transactions()
    inventory.runs = table.runs
    inventory.parts = table.parts
    inventory.isComplete = choice.isComplete
    inventory.trimmed = state.version(at: base)
    inventory.confirmed = state.version(at: choice.confirmedIndex)
    var start = state.progress.logTimeMilliseconds
    for (at, survivor) in survivors.enumerated() {
      try survivor.scanLog(of: group) { entry in
        guard entry.kind == .command, let command = try? Command(decoding: entry.payload) else {
          return
        }
        let isChosen = at == choice.survivor
        if isChosen { start = min(start, entry.logTimeMilliseconds) }
        inventory.add(command.body, at: isChosen ? state.version(at: entry.index) : nil)
      }
    }
    if base > .zero, state.status.version.rules.allowsTwoPhaseCommit {
      inventory.trimmedMilliseconds = start
    }
    return inventory
  }

  private static func apChoice(_ partition: PartitionID, _ survivors: [Survivor]) -> APChoice? {
    APChoice(
      among: survivors.indices.map { at in
        SurvivingAPReplica(
          survivor: at, node: survivors[at].node,
          status: survivors[at].apReplicas[partition] ?? APStatus(partition: partition),
          replicas: survivors[at].replica(of: .meta)?.status.meta?
            .replicaSet(of: GroupID(partition: partition)))
      })
  }

  private static func keyspaces(
    _ map: ClusterMap, _ groups: [RecoveredGroup?], _ survivors: [Survivor], sagas: [SuspectSaga]
  ) throws(StorageError) -> KeyspaceRepair {
    var holdings: [KeyspaceRepair.Holding] = []
    var dropped: Set<KeyspaceID> = []
    for case (let at, let group?) in groups.enumerated() {
      let partition = PartitionID(UInt16(at))
      let heads = try group.histories()
      holdings += try group.keyspaces().filter { !heads.map(\.keyspace).contains($0) }
        .map { .init(keyspace: $0, partition: partition) }
      holdings += heads.map {
        .init(keyspace: $0.keyspace, partition: partition, isPinned: true, history: $0.settings)
      }
      dropped.formUnion(group.status.droppedKeyspaces)
    }
    let holders = Dictionary(grouping: holdings, by: \.keyspace)
    for (at, holding) in holdings.enumerated() where holders[holding.keyspace]?.count == 1 {
      guard !holding.isPinned, let partition = holding.partition,
        let group = groups[Int(partition.rawValue)]
      else {
        continue
      }
      holdings[at].isPinned = try group.hasForeignKey(
        in: holding.keyspace, partitions: groups.count)
    }
    let replicas = survivors.flatMap { survivor in survivor.apReplicas.values.map { (survivor, $0) }
    }
    let apKeyspaces = Set(
      map.keyspaces.filter { $0.mode == .ap }.map(\.id) + replicas.flatMap(\.1.keyspaces))
    for (survivor, status) in replicas {
      for keyspace in apKeyspaces {
        guard let first = try survivor.apRecords(status.partition, keyspace, limit: 1) else {
          dropped.insert(keyspace)
          continue
        }
        holdings += first.map { .init(keyspace: keyspace, policy: $0.record.policy) }
      }
    }
    return KeyspaceRepair(
      map, holdings: holdings, dropped: dropped.sorted(),
      mentioned: sagas.flatMap(\.keys).map(\.keyspace))
  }

  // MARK: The backup

  /// Writes the recovered data as an ordinary backup. `progress` receives the number of rows so far
  /// after each partition.
  package func writeBackup(
    in directory: some SegmentDirectory, nowMilliseconds: UInt64, progress: (UInt64) -> Void
  ) throws(StorageError) {
    var manifest = BackupManifest(
      createdMilliseconds: nowMilliseconds, map: report.keyspaces.map.forBackup)
    let map = manifest.map
    let keyspaces = manifest.map.keyspaces
    // A restore rebuilds the deadline index from the records.
    let internals: [KeyspaceID] = [
      .sagaQueues, .parkedSagas, .sagaArchive, .redis, .history, .idempotencyKeys, .leases, .sagas,
      .sagaState,
    ]
    var rows: UInt64 = 0
    for (at, group) in groups.enumerated() {
      let partition = PartitionID(UInt16(at))
      var cp = try BackupFileWriter(partition, .cp, in: directory)
      // A keyspace whose history is lost needs a head, so that the restore raises its revision.
      let open = try group?.histories().map(\.keyspace) ?? []
      var lost = keyspaces.filter { $0.pinnedPartition == partition && !open.contains($0.id) }
        .compactMap { own in own.history.map { HistoryHead(own.id, $0) } }
      for keyspace in keyspaces.filter({ $0.mode == .cp }).map(\.id) + internals {
        if keyspace > .history { while !lost.isEmpty { try cp.append(lost.removeFirst().row) } }
        try group?.scan(keyspace) { row throws(StorageError) in
          while keyspace == .history, lost.first.map({ $0.keyspace < row.owner }) == true {
            try cp.append(lost.removeFirst().row)
          }
          guard row.owner.isInternal || map.keyspace(row.owner) != nil, !row.isOmittedFromBackups
          else { return }
          // The repair of the sagas has written keys without counting them.
          try cp.append(row.withoutCounts.withoutLogIndexes)
          if row.requiredVersion > .ofBackups { manifest.map.raise(to: row.requiredVersion) }
        }
      }
      for saga in orphanedSagas[at] { if let row = saga.row { try cp.append(row) } }
      var ap = try BackupFileWriter(partition, .ap, in: directory)
      if let choice = report.partitions[at].ap {
        for keyspace in keyspaces where keyspace.mode == .ap {
          let holders = choice.replicas.map { survivors[$0.survivor] }
          var merged = try SurvivingAPRows(partition, keyspace, holders)
          while let row = try merged.next() { try ap.append(row) }
        }
      }
      var entry = BackupManifest.Partition()
      // A lost tail may have used any version that another partition mentions.
      entry.cp.index = highestVersion
      entry.cp.version = .ofBackups
      entry.cp.logTimeMilliseconds = group?.progress.logTimeMilliseconds ?? 0
      entry.cp.elapsedMilliseconds = group?.progress.elapsedMilliseconds ?? 0
      entry.ap = try apProgress(partition)
      entry.cpFile = try cp.finish()
      entry.apFile = try ap.finish()
      manifest.partitions[at] = entry
      rows += entry.cpFile.rows + entry.apFile.rows
      progress(rows)
    }
    try manifest.write(in: directory)
  }

  private func apProgress(_ partition: PartitionID) throws(StorageError) -> APProgress {
    var progress = APProgress()
    for replica in report.partitions[Int(partition.rawValue)].ap?.replicas ?? [] {
      progress.merge(try survivors[replica.survivor].apProgress(partition))
    }
    // A node has one clock for all partitions, so every replica's ceiling limits new timestamps.
    progress.ceiling = survivors.flatMap(\.apReplicas.values).map(\.ceiling).max() ?? .zero
    return progress
  }
}
