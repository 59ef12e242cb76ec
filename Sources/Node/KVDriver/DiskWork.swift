internal import KVBase
internal import KVLog
internal import KVNodeContract
internal import KVNodeCore
internal import KVState

/// Starts the background jobs that need no admission control, because the core has only a few of
/// them in flight: flushes of the state, and writes of the data directory's small files.
struct DiskWork<IO: NodeIO> {
  let runner: NodeRunner<IO>
  let configuration: NodeConfiguration
  let stores: NodeStores<IO.Store, IO.Log>
  let files: IO.Files

  func flushState() {
    // Before the flush, note how much of the log the ap replicas have applied. Only that part may
    // be released afterward, because entries applied during the flush may not be included in it.
    let released = stores.apStates.releasePositions()
    runner.inBackground(.flush, stores.machines.flush) { (applied) throws(StorageError) in
      for (partition, position) in released {
        try stores.log.release(.ap, partition, before: position)
      }
      let budget = LogBudget(stores.log, configuration, runner.core.gauges)
      runner.step(.stateFlushed(try budget.flushed(applied)))
    }
  }

  /// Writes the cluster ID and version to the identity file. From then on, a restart ignores the
  /// bootstrap flags and relies on the stored cluster map. The map is therefore flushed first, so
  /// that it cannot be missing after a crash.
  func save(_ identity: DirectoryIdentity) {
    runner.inBackground(.flush) { [files, store = stores.machines.store] () throws(StorageError) in
      try store.flush()
      try files.save(identity)
    } then: { [runner] in
      runner.step(.identitySaved(identity.version))
    }
  }

  func save(upgradeHold isHeld: Bool) {
    runner.inBackground(.file) { [files] () throws(StorageError) in
      try files.save(upgradeHold: isHeld)
    } then: { [runner] in
      runner.step(.upgradeHoldSaved(isHeld))
    }
  }

  func save(incarnation: UInt64) {
    runner.inBackground(.file) { [files] () throws(StorageError) in
      try files.save(incarnation: incarnation)
    } then: { [runner] in
      runner.step(.gossipNumberSaved(incarnation))
    }
  }

  func save(_ lineage: DirectoryLineage) {
    runner.inBackground(.file) { [files] () throws(StorageError) in
      try files.save(lineage)
    } then: { [runner] in
      runner.step(.lineageSaved)
    }
  }
}
