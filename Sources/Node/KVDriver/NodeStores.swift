package import KVBase
internal import KVLeaderless
package import KVLog
package import KVNodeContract
internal import KVNodeCore
package import KVState

/// The small files of a data directory. The driver writes them in background jobs, and each call
/// returns when the file is durable.
package protocol DirectoryFiles {
  func save(_ identity: DirectoryIdentity) throws(StorageError)
  func save(upgradeHold: Bool) throws(StorageError)
  func save(incarnation: UInt64) throws(StorageError)
  func save(_ lineage: DirectoryLineage) throws(StorageError)
  /// Returns false and keeps the previous marks if the disk is full.
  func save(_ marks: CommitMarks) throws(StorageError) -> Bool
}

/// Appends lines to the file that keeps the rows of a quarantined replica. The first lines replace
/// the group's earlier file. Any thread may call it.
package typealias SaveRows =
  @Sendable (_ lines: [UInt8], GroupID, _ areFirst: Bool) throws(StorageError) -> Void

/// A node's log, and the cp and ap state that share one state store.
///
/// The log allows one thread to read while another writes. Background jobs call only those methods
/// of the state that are documented as callable from any thread.
package struct NodeStores<Store: StateStore, Log: LogStore> {
  package let log: Log
  package let machines: StateMachines<Store>
  package let apStates: APStates<Store>
  let saveRows: SaveRows?

  package init(
    log: Log, machines: StateMachines<Store>, apStates: APStates<Store>,
    saveRows: SaveRows? = nil
  ) {
    self.saveRows = saveRows
    self.log = log
    self.machines = machines
    self.apStates = apStates
  }

  /// After `recover`, moves the replicas of a worker other than the host's to new stores.
  package func split(for worker: WorkerLayout) -> NodeStores {
    NodeStores(
      log: log, machines: machines.split(taking: worker.owns),
      apStates: apStates.split { $0.partition != .holder && worker.owns($0) },
      saveRows: saveRows)
  }

  /// Opens the state of every replica that the log knows, deletes all other state, and replays the
  /// log: all of it into the ap replicas, and up to the commit marks into the cp replicas. The
  /// lineage in `configuration` must not include the start of this process yet.
  package func recover(_ configuration: NodeConfiguration) throws(StorageError) -> NodeRecovery {
    var recovery = try NodeRecovery(log.recovered) { (group, log) throws(StorageError) in
      try machines.recover(
        group, generation: log.generation, log: (log.baseIndex, log.lastIndex),
        configuration: log.configurations.first?.configuration)
    }
    recovery.orphanedStates = try machines.removeOrphanedState(
      besides: recovery.groups.map(\.group))
    let committed = CommitReplay(self, configuration)
    for at in recovery.groups.indices { try committed.replay(&recovery.groups[at]) }
    try recovery.openPartitions(log, apStates)
    try apStates.finishOpening()
    if let meta = recovery.groups.firstIndex(where: { $0.group == .meta }),
      let joined = (recovery.partitions + [recovery.holder]).map(\.joined).max()
    {
      try committed.replay(&recovery.groups[meta], throughMap: joined)
    }
    return recovery
  }
}
