import KVBase
import KVCommand
import KVDriver
import KVLeaderless
import KVLog
internal import KVNodeContract
import KVNodeCore
import KVRedisCommands
import KVState

/// One simulated node: its machine, its stores, and the process that runs a `NodeDriver` on them.
///
/// The node is the driver's event loop, and reports the driver's actions to the checks. The process
/// can crash and restart. The durable parts of the log and the state survive.
final class SimulatedNode {
  /// Identifies one process of a node, from start to exit. Events for an earlier process are
  /// dropped.
  struct Life: Hashable, Sendable {
    var index: Int
    var number: UInt32
  }

  let index: Int
  let id: NodeID
  let world: World
  let limits: DriverLimits
  /// The planted fault, which is active only while this node works.
  let plant: FaultPlanting.Plant?
  var configuration: NodeConfiguration
  /// The cluster ID that this process has learned. It is saved in the node's durable identity only
  /// after the state store has been flushed.
  var learnedClusterID: UInt64?
  var random: SeededRandom
  var machine: SimulatedMachine
  var log: LogThread
  var state: SimulatedState
  var process = SimulatedProcess()
  /// Whether an operator is removing this node. The node may learn that its removal is complete,
  /// and stop, before the operator does.
  var isLeaving = false
  var hasLeft = false
  /// The node's own disk, set aside while the node runs with an empty one.
  var lostDisk: LostDisk?
  var copies = DirectoryCopies()
  /// Whether the whole cluster was restored since the last start, as `OriginFile` would report.
  var isCopy = false
  /// Number of times that the driver has executed outputs in this event loop iteration.
  var rounds = 0
  /// The status and records of the ap replicas when the previous process ended.
  var recordsBeforeStop: [(status: APStatus, records: [KeyedRecord])] = []
  /// Reassembles the fragments that the ap replicas write to the log. Used only for lookups.
  var apDataRecords: [PartitionID: APDataRecords] = [:]

  init(
    index: Int, configuration: NodeConfiguration, log: MemoryLog, clock: SimulatedClock,
    limits: DriverLimits, world: World, random: SeededRandom
  ) {
    state = SimulatedState(configuration.replicaLimits)
    self.world = world
    self.limits = limits
    plant = world.options.plant(on: configuration.node)
    self.index = index
    id = configuration.node
    self.configuration = configuration
    self.random = random
    self.log = LogThread(log)
    var disk = SimulatedDisk(random: self.random.fork())
    disk.slowness = world.options.profile.diskSlowness
    machine = SimulatedMachine(clock: clock, disk: disk)
  }

  var life: Life { Life(index: index, number: process.life) }
  var isRunning: Bool { process.running != nil }
  var disk: SimulatedDisk {
    get { machine.disk }
    _modify { yield &machine.disk }
  }
  /// Whether the node has applied the cluster's first cluster map, either in the current process or
  /// durably before a restart.
  var knowsCluster: Bool { learnedClusterID != nil || configuration.clusterID != 0 }

  func now(_ time: UInt64) -> Now { machine.clock.now(at: time) }

  /// Steps the wall clock. With `restarts`, the process is killed first and restarted later.
  func stepWallClock(by milliseconds: Int64, restarts: Bool) {
    if restarts { stop(losesPower: false) }
    machine.clock.jumpWall(milliseconds: milliseconds)
  }

  // MARK: Stopping

  /// Kills the process. The state store loses a random suffix of its unflushed write batches. After
  /// a power loss, the log may also lose unsynced writes.
  func stop(losesPower: Bool) {
    guard isRunning else { return }
    if copies.restored == nil { FaultPlanting.with(plant, saveRecordsBeforeStop) }
    learnedClusterID = nil
    let unflushed = state.machines.store.unflushedBatches
    let kept = Int(random.below(UInt64(unflushed + 1)))
    machine.disk.counts.stateBatchesLost += UInt64(unflushed - kept)
    world.record(
      6, UInt64(index), losesPower ? 1 : 0,
      "\(id) \(losesPower ? "loses power" : "is killed") with \(log.unsyncedBytes) bytes not "
        + "synced, keeping \(kept) of \(unflushed) state batches")
    state = state.crashed(keeping: kept)
    do {
      try FaultPlanting.with(plant) {
        try log.end(losesPower: losesPower, &random, &machine.disk.counts)
      }
    } catch {
      world.violate(.nodeStopped, "\(id) cannot reopen its log: \(error)")
    }
    process.end()
    world.muting.forget(index)
    world.transports.processEnded(index, losesPower: losesPower, time: world.time)
    world.drainNetwork()
    if !process.isHeldDown {
      // Restart the process after a delay, as a supervisor would.
      world.schedule(.start(node: index), at: world.time + 100_000_000 + random.below(1 << 29))
    }
  }

  /// Reports a violation and stops the node. A storage error that was not injected indicates a bug.
  func stop(because error: any Error) {
    world.violate(.nodeStopped, "\(id) stopped unexpectedly: \(error)")
    stop(losesPower: false)
  }

  // MARK: Starting

  /// Starts the process, unless it is already running or a fault or operator keeps it stopped.
  func start() {
    guard !isRunning, !process.isHeldDown else { return }
    process.beginLife()
    world.transports.powerOn(index)
    FaultPlanting.with(plant) { if !startCopy() { recoverAndStart() } }
  }

  private func recoverAndStart() {
    do throws(StorageError) {
      let replayed = try log.replayedPartitions()
      let recovery = try state.stores(with: log.store).recover(configuration)
      try recovered(replayed, recovery)
      checkServesInIsolation(recovery)
      if lostDisk == nil {
        world.observer.raft.recovered(id, only: recovery.groups.map(\.group))
      }
      for group in recovery.groups {
        let entries = try log.readAll(group.group, group.log)
        world.observer.raft.checkReplay(id, group.group, through: group.status.appliedIndex)
        world.observer.raft.recovered(
          id, group.group, log: group.log, entries: entries, status: group.status)
      }
      if isCopy {
        let time = now(world.time).wallMilliseconds
        configuration.versionThreshold = recovery.versionThreshold(wallMilliseconds: time)
        isCopy = false
      }
      recordStart(recovery)
      var current = configurationAtStart(recovery, world.options)
      let counts = world.options.profile.workers
      let choice = counts.count > 1 ? Int(random.below(UInt64(counts.count))) : 0
      current.workers = WorkerLayout(count: counts[choice])
      // Each worker needs room for a few requests.
      while current.memory.share(for: current.workers).uncommittedBytes < RunLimits.proposalBytes {
        current.memory.uncommittedBytes += RunLimits.proposalBytes
      }
      run(current, recovery, on: state)
    } catch {
      world.violate(.nodeStopped, "\(id) failed to start: \(error)")
      process.holdDown()
      return
    }
    world.collectFindings()
    world.observer.counts.starts += 1
    world.record(
      7, UInt64(index), UInt64(process.life), "\(id) starts (life \(process.life))")
    world.schedule(
      .tick(life), at: world.time + random.below(NodeConfiguration.tickInterval.nanoseconds))
  }

  /// Creates the driver of a new process.
  func run(_ configuration: NodeConfiguration, _ recovery: NodeRecovery, on state: SimulatedState) {
    let io = SimulatedIO(self, configuration)
    let driver = NodeDriver(
      configuration: configuration, recovery: recovery, stores: state.stores(with: log.store),
      files: SimulatedFiles(node: self), io: io, jobs: RedisJobRunner(), random: random.fork(),
      limits: limits)
    // Simulated snapshots are small. Lower the threshold so that they exercise both write batches
    // and file ingestion.
    state.machines.batchedSnapshotBytes = world.options.profile.snapshotChunkBytes
    let workers = (1..<configuration.workers.count).map { index in
      var own = configuration
      own.workers = WorkerLayout(count: configuration.workers.count, index: index)
      let stores = self.state.split(for: own.workers, log: log.store)
      return SimulatedWorker(self, host: io, own, recovery, stores)
    }
    driver.workers = workers.map { worker in { worker.receive(.message($0)) } }
    process.run(driver, io, workers)
    world.transports.processStarted(index)
    driver.start()
    for worker in workers { worker.driver?.start() }
  }

  /// Proposes an operator's command to the meta group.
  func propose(_ command: MetaCommand) { propose(body: .meta(command)) }

  func propose(body: CommandBody) {
    let now = now(world.time)
    FaultPlanting.with(plant) {
      process.running?.driver.withCore { $0.propose(body, now: now, into: &$1) }
    }
    scheduleTurn()
  }

  /// Returns the configuration to start the process with. A bootstrapped node must ignore its
  /// bootstrap settings. To test that, every second start changes the peers, the partition count
  /// and the replication factor, unless `changesPeersAtRestart` is off.
  private func configurationAtStart(
    _ recovery: NodeRecovery, _ options: SimulationOptions
  ) -> NodeConfiguration {
    let meta = recovery.groups.first { $0.group == .meta }
    guard options.changesPeersAtRestart, process.life % 2 == 0,
      meta?.status.meta?.isBootstrapped ?? false
    else { return configuration }
    var changed = configuration
    changed.members = changed.members.filter { $0.node == id }
    changed.partitions *= 2
    changed.replication = 1
    return changed
  }
}
