internal import KVBase
internal import KVLog
internal import KVNodeContract
internal import KVNodeCore
internal import KVState

/// Executes the outputs that concern one worker's replicas, for either kind of driver.
///
/// | part | job |
/// | --- | --- |
/// | `ReadScheduler` | admits reads and serves them from memory or in the background |
/// | `ApplyScheduler` | applies entries and looks up the records that they wait for |
/// | `JobScheduler` | runs leader jobs, on the event loop or in the background |
/// | `SnapshotIO` | reads and installs snapshots |
/// | `DigestIO` | computes the digests with which replicas are compared |
/// | `BackupIO` | keeps and reads the views of backups |
/// | `WriteGate` | holds back work on the state store while it ingests a snapshot |
final class StateWork<IO: WorkerIO> {
  let reads: ReadScheduler<IO>
  let applies: ApplyScheduler<IO>
  private let runner: CoreRunner<IO>
  private let stores: NodeStores<IO.Store, IO.Log>
  private let runJob: (LeaderJob) throws(StorageError) -> Void
  private let jobThreads: JobThreads<IO>
  private let snapshots: SnapshotIO<IO>
  private let digests: DigestIO<IO>
  private let backups: BackupIO<IO>
  private let gate: WriteGate<IO.Store>

  init(
    _ runner: CoreRunner<IO>, _ stores: NodeStores<IO.Store, IO.Log>, limits: DriverLimits,
    jobs: some JobRunner
  ) {
    self.runner = runner
    self.stores = stores
    stores.machines.savedViews.limit = limits.savedViews
    gate = WriteGate(stores.machines.store)
    reads = ReadScheduler(runner, stores.machines, stores.apStates, gate, limits: limits)
    digests = DigestIO(runner, stores.machines)
    backups = BackupIO(runner, stores.machines, gate, limits: limits)
    applies = ApplyScheduler(
      runner, stores.machines, stores.apStates, gate, digests, backups, limits: limits)
    jobThreads = JobThreads(runner, limits: limits)
    runJob =
      JobScheduler(runner: runner, machines: stores.machines, threads: jobThreads, jobs: jobs).run
    snapshots = SnapshotIO(runner, stores.machines, gate, stores.saveRows)
  }

  func halt() {
    snapshots.closeAll()
    stores.machines.savedViews.removeAll()
    digests.closeAll()
    backups.closeAll()
    jobThreads.discard()
    gate.discard()
  }

  var needsTicks: Bool {
    reads.needsTicks || applies.needsTicks || stores.machines.savedViews.count > 0
  }

  /// Retries the deferred work. The work that blocked it may have ended without causing a retry.
  func tick(now: Instant) throws(StorageError) {
    try gate.resume()
    try resumeReads()
    reads.stopExpired(now: now)
    _ = try gate.runNow { () throws(StorageError) in applies.tick() }
    snapshots.openDelayed()
    backups.expire(now: now)
    stores.machines.savedViews.expire(now: now, freeBytes: runner.freeDiskBytes)
    jobThreads.expire(now: now)
  }

  /// During an ingestion the reads stay deferred, and a later tick retries them.
  func resumeReads() throws(StorageError) { _ = try gate.runNow(reads.resume) }

  /// Continues with the ap entries that earlier slices have left. During an ingestion they stay
  /// deferred, and a later tick retries them.
  func applyNextSlice() throws(StorageError) {
    _ = try gate.runNow { () throws(StorageError) in try applies.apply(ap: []) }
  }

  func complete(_ job: BackgroundJob) throws(StorageError) {
    try gate.resume()
    try job.finish()
  }

  /// If the work has to wait for an ingestion, a flush waits with it, and `flush` starts it later.
  func execute(_ outputs: inout NodeOutputs, flush: (() -> Void)? = nil) throws(StorageError) {
    let isDone = try gate.runNow { () throws(StorageError) in try useState(&outputs) }
    if !isDone, let held = outputs.takeStateWork() {
      try gate.run { [unowned self] () throws(StorageError) in
        var held = held
        try useState(&held)
        if held.flushState { flush?() }
      }
    }
    if let abandoned = outputs.abandoned { reads.stop(abandoned) }
    for request in outputs.logReads { read(request) }
    for operation in outputs.digests { digests.execute(operation) }
    for operation in outputs.backups { try backups.execute(operation) }
    for (group, through) in outputs.compactions {
      runner.io.enqueue(.compact(group, through: through))
    }
    for group in outputs.rewrites { runner.io.enqueue(.rewrite(group)) }
  }

  /// Reads wait together with the writes, because they may depend on a new or switched replica.
  /// `outputs` is `inout` only for speed, because the calling closure would otherwise copy it.
  private func useState(_ outputs: inout NodeOutputs) throws(StorageError) {
    try changeReplicas(outputs)
    if !outputs.applies.isEmpty { try applies.apply(outputs.applies) }
    if !outputs.apApplies.isEmpty { try applies.apply(ap: outputs.apApplies) }
    try reads.resume()
    for read in outputs.reads { try reads.begin(.group(read)) }
    for scans in outputs.sharedScans { try reads.begin(.groups(scans)) }
    if !outputs.apReads.isEmpty { try reads.begin(outputs.apReads) }
    for job in outputs.jobs { try runJob(job) }
  }

  /// Runs removals before creations, so that a group that is removed and added again in one
  /// iteration starts empty.
  private func changeReplicas(_ outputs: borrowing NodeOutputs) throws(StorageError) {
    for group in outputs.removals {
      snapshots.discardLoader(of: group)
      try stores.machines.remove(group)
    }
    for creation in outputs.creations {
      _ = try stores.machines.create(
        creation.group, generation: creation.generation, configuration: creation.configuration,
        meta: creation.map)
    }
    for operation in outputs.snapshots { try snapshots.execute(operation) }
  }

  private func read(_ read: NodeOutputs.LogRead) {
    runner.inBackground(.logRead) { [log = stores.log] () throws(StorageError) -> [LogEntry]? in
      do throws(StorageError) {
        return try log.read(
          read.group, from: read.from, through: read.through, maxBytes: read.maxBytes)
      } catch .compacted {
        return nil
      }
    } then: { [runner] entries in
      runner.step(.logRead(read.number, entries))
    }
  }
}
