internal import KVBase
internal import KVNodeCore
internal import KVState

/// Applies cp and ap entries. Entries are applied on the event loop if the records that they need
/// are in memory. Otherwise the entry and the later entries of its replica wait until a background
/// job has read those records (`ParkedApply`, `ParkedAPApply`). Entries that do not fit in the
/// current batch wait in the same way.
///
/// The entries of ap replicas are applied in slices. Between two slices, the driver ends an event
/// loop iteration whose time is up. The core divides Raft entries likewise (`ApplyBudget`).
final class ApplyScheduler<IO: WorkerIO> {
  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private let apStates: APStates<IO.Store>
  private let digests: DigestIO<IO>
  private let backups: BackupIO<IO>
  private let gate: WriteGate<IO.Store>
  private(set) var lookups: ApplyLookups
  /// `NodeLimits.nodeBacklogBytes` bounds this queue.
  private var unapplied: RingQueue<APApplyRequest> = RingQueue(limit: .max)
  private let sliceRows: Int
  /// The partitions that need a maintenance step, each at most once. The first one is running.
  private var tasks: RingQueue<PartitionID> = RingQueue(limit: .max)

  init(
    _ runner: CoreRunner<IO>, _ machines: StateMachines<IO.Store>, _ apStates: APStates<IO.Store>,
    _ gate: WriteGate<IO.Store>, _ digests: DigestIO<IO>, _ backups: BackupIO<IO>,
    limits: DriverLimits
  ) {
    self.runner = runner
    self.machines = machines
    self.apStates = apStates
    self.digests = digests
    self.backups = backups
    self.gate = gate
    lookups = ApplyLookups(byteLimit: limits.lookupBytes)
    sliceRows = limits.sliceRows
    apStates.pacesPurges = true
  }

  // MARK: Raft entries

  func apply(_ requests: [ApplyRequest]) throws(StorageError) {
    let outcome = try machines.applyInMemory(requests)
    try runner.io.didApply(requests, outcome.reports)
    // The entries after a digest entry, a hold or a verdict wait for no record, and continue now.
    var resumed: [ApplyRequest] = []
    for result in outcome.awaitsView ? outcome.results : [] where result.awaitsView {
      if result.endsAtDigestEntry { try digests.takeView(of: result.group) }
      if let attempt = result.backupAttempt { try backups.takeView(of: result.group, for: attempt) }
      if result.isQuarantined { backups.releaseViews(of: result.group) }
      resumed += outcome.parked.map(\.request).filter { $0.group == result.group }
    }
    if !outcome.reports.isEmpty { runner.step(.applied(outcome.reports)) }
    for parked in outcome.parked
    where !resumed.contains(where: { $0.group == parked.request.group }) {
      lookups.append(parked)
    }
    if !resumed.isEmpty { try apply(resumed) }
    while let parked = lookups.next() {
      for keys in parked.parts { lookUp(keys, for: parked.request.group) }
    }
  }

  private func lookUp(_ keys: ArraySlice<ApplyLookup>, for group: GroupID) {
    runner.inBackground(.applyLookup) { [machines] () throws(StorageError) in
      try machines.lookUp(keys)
    } then: { [self] (records) throws(StorageError) in
      try gate.run { [self] () throws(StorageError) in
        guard let request = lookups.received(records, for: group) else { return }
        // In the meantime the replica may have been removed, or a snapshot may have replaced its
        // state.
        let isOpen = machines.isOpen(request.group, request.generation)
        try apply(isOpen ? [request] : [])
      }
    }
  }

  // MARK: Entries of ap replicas

  var hasSlices: Bool { !unapplied.isEmpty }

  /// Applies one slice, and keeps the rest. An empty list still starts the maintenance steps that
  /// are due.
  func apply(ap requests: [APApplyRequest]) throws(StorageError) {
    if unapplied.isEmpty, requests.reduce(0, { $0 + $1.work }) <= sliceRows {
      return try apply(slice: requests)
    }
    for request in requests { unapplied.append(request) }
    var slice: [APApplyRequest] = []
    var rows: Int = 0
    while rows < sliceRows, let request = unapplied.popFirst() {
      rows += request.work
      slice.append(request)
    }
    runner.needsTurn = true
    try apply(slice: slice)
  }

  private func apply(slice requests: [APApplyRequest]) throws(StorageError) {
    let outcome = try apStates.apply(requests, tier: .memory)
    try runner.io.didApply(requests, outcome.results)
    if !outcome.results.isEmpty { runner.step(.apApplied(outcome.results)) }
    for parked in outcome.parked {
      runner.inBackground(.apLookup) { [machines] () throws(StorageError) in
        try machines.lookUp(parked.keys[...])
      } then: { [self] records in
        unapplied.append(parked.resumed(with: records))
        runner.needsTurn = true
      }
    }
    runTasks(of: outcome.backgroundTasks)
  }

  var needsTicks: Bool { apStates.hasWaitingPurges || hasSlices }

  func tick() { runTasks(of: apStates.startPurge()) }

  /// A maintenance step, such as purging old tombstones, reads files. Only one runs at a time, so
  /// that the short queries of hints and anti-entropy find a free thread.
  private func runTasks(of partitions: [PartitionID]) {
    let wasIdle: Bool = tasks.isEmpty
    for partition in partitions { tasks.append(partition) }
    if wasIdle { runFirstTask() }
  }

  private func runFirstTask() {
    guard let partition = tasks.first else { return }
    runner.inBackground(.apScan) { [apStates] () throws(StorageError) in
      try apStates.runBackgroundTask(partition)
    } then: { [self] () throws(StorageError) in
      _ = tasks.popFirst()
      runFirstTask()
      try gate.run { [self] () throws(StorageError) in try apply(slice: []) }
    }
  }
}
