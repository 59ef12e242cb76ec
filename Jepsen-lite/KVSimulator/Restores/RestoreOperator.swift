import KVBackup
import KVBackupClient
import KVBase
import KVClientCore
import KVCommand
import KVLog
import KVNodeContract
import KVState

/// Restores the whole cluster again and again under a `RestoreWorkload`.
///
/// `RestoreWatcher`, `RestoredRevisions`, `RestoreRun`, `ReplacementRun` and `InterruptedSagas`
/// state further rules. Runs are invalid with fewer restores than runs, or if no restore began
/// under a held lock.
struct RestoreOperator {
  enum Method {
    /// From copies of all data directories, which the nodes recognize as copies.
    case copies
    /// From disk snapshots that are not marked as restored.
    case snapshots
    /// From a backup, into a new cluster at the same addresses.
    case backup
    /// Like `backup`, but the backup is recovered from a minority of the nodes.
    case survivors
    /// Only one keyspace at a time, into the running cluster.
    case keyspace
    /// Like `keyspace`, but in place of a keyspace that is in use.
    case replacement
  }

  private struct Copy {
    let disks: [(log: MemoryLog, state: SimulatedState, configuration: NodeConfiguration)]
    let observer: Observer
    let point: RestoreWorkload.Point
  }

  private enum Phase {
    case running
    case copied(Copy)
    case backingUp(MemoryDirectory)
    case backedUp(SimulatedBackup)
    /// All nodes but these are lost in the next step.
    case failing(survivors: [SimulatedNode])
    case restoring(RestoreRun)
    case replacing(ReplacementRun)
  }

  static let clientCount = 3
  private static let application = 0
  private static let restorer = 1
  private static let reader = 2
  private static let stepInterval: UInt64 = 20_000_000

  private let method: Method
  private let nodes: [SimulatedNode]
  /// The settings and the checks of a new cluster.
  private let blank: (configurations: [NodeConfiguration], observer: Observer)
  private var random: SeededRandom
  private(set) var clients: [PolledClient] = []
  private var workload: RestoreWorkload
  private var sagas: InterruptedSagas?
  private var bank: RestoredBank?
  private var phase = Phase.running
  private var nextChange: UInt64 = 2_000_000_000

  init(_ method: Method, nodes: [SimulatedNode], random: SeededRandom, _ world: World) {
    self.method = method
    self.nodes = nodes
    self.random = random
    blank = (nodes.map(\.configuration), world.observer)
    workload = RestoreWorkload(random: self.random.fork())
    if world.options.profile.stressesPlainReads { bank = RestoredBank(random: self.random.fork()) }
    for number in 0..<Self.clientCount { clients.append(makeClient(number, world)) }
  }

  /// Describes work that must end after the faults are healed.
  var unfinished: (check: Check, what: String)? {
    if case .restoring(let run) = phase, !run.isDone {
      return (.liveness, "the restore of a \(run.isFull ? "backup" : "keyspace") has not finished")
    }
    if case .replacing(let run) = phase, !run.isDone {
      return (.liveness, "a keyspace neither serves nor has been replaced")
    }
    if bank?.hasFinalAudit == false { return (.wholeReads, "no plain scan succeeds") }
    return workload.unfinished
  }

  mutating func act(_ world: World) {
    do {
      switch phase {
      case .restoring(let run): advance(run, world)
      case .replacing(let run):
        run.advance(clients[Self.restorer], reader: clients[Self.reader], plant: nodes[0].plant)
        guard run.isDone else { break }
        phase = .running
        world.observer.counts.restores += 1
      case .failing(let survivors): try recover(from: survivors, world)
      case .backingUp(let directory) where clients[Self.restorer].isIdle:
        // A backup without a manifest has failed, and is repeated.
        phase = (try? SimulatedBackup(in: directory)).map(Phase.backedUp) ?? .running
      case .backingUp: break
      case .running, .copied, .backedUp:
        sagas?.check(clients[Self.application], world)
        if world.time >= nextChange, world.time < world.loadEnds { try change(world) }
      }
    } catch {
      phase = .running
      world.violate(.backup, "cannot save or restore the cluster: \(error)")
    }
    workload.advance(clients[Self.application], world)
    if workload.needsNewClient {
      bank?.reset()
    } else {
      bank?.advance(clients[Self.application], world)
    }
    let delay = if case .failing = phase { random.below(10_000_000) } else { Self.stepInterval }
    world.schedule(.restoreOperatorStep, at: world.time + delay)
  }

  private mutating func makeClient(_ number: Int, pinnedNode: Int? = nil, _ world: World)
    -> PolledClient
  {
    PolledClient(
      Simulation.makeExtraClient(number, pinnedNode: pinnedNode, world.options.profile, &random))
  }

  /// A short lineage after a copy is soon overtaken by the new one, and a long one is not.
  private mutating func rest(_ world: World) {
    nextChange = world.time + 300_000_000 + random.below(3_000_000_000)
  }

  /// Saves or restores the cluster, unless it is not ready for that.
  private mutating func change(_ world: World) throws {
    // Otherwise the application would use the new cluster before the restore has started.
    guard workload.knowsCluster || method != .backup && method != .survivors else { return }
    let ready = nodes.filter { $0.configuration.directoryVersion.isServed && !$0.isCopy }
    switch (phase, method) {
    case (.copied(let copy), _):
      try restore(copy, world)
      if random.chance(1, in: 2) { phase = .running }
    case (.backedUp(let backup), .keyspace):
      if workload.holdsLock { world.observer.counts.restoresUnderLock += 1 }
      try beginRestore(of: backup, as: "restored-\(world.time)", world)
    case (.backedUp(let backup), .replacement):
      if workload.holdsLock { world.observer.counts.restoresUnderLock += 1 }
      // Only a partition's leader can serve it with an outdated map.
      let leaders = (0...backup.manifest.map.partitions).compactMap { world.leader(of: $0)?.node }
      let readNode = pinReader(to: leaders.last { $0 != leaders.first }, world)
      phase = .replacing(ReplacementRun(backup, nodes: nodes, readNode: readNode, &random, world))
    case (.backedUp(let backup), _): try replaceCluster(from: backup, world)
    case (_, .copies), (_, .snapshots):
      guard ready.count == nodes.count else { return }
      phase = .copied(try takeCopy(world))
    case (_, .backup), (_, .keyspace), (_, .replacement):
      guard let map = ready.newestMap, map.restore == nil else { return }
      beginBackup(world)
      if method != .backup { return }
    case (_, .survivors):
      let survivors = ready.filter { _ in random.chance(1, in: 4) }.prefix(nodes.count / 2)
      // A recovery refuses a map with an unfinished restore.
      guard let map = Array(survivors).newestMap, map.restore == nil else { return }
      phase = .failing(survivors: Array(survivors))
      sagas = InterruptedSagas(at: world.time, world.options.profile)
      sagas?.request(clients[Self.application], world)
    }
    rest(world)
  }

  private mutating func noteRestore(to point: RestoreWorkload.Point?, _ world: World) {
    world.observer.counts.restores += 1
    if workload.holdsLock { world.observer.counts.restoresUnderLock += 1 }
    workload.restored(to: point, at: world.time)
    world.record(12, 1, 0, "the cluster is restored from \(method)")
  }

  // MARK: Copies

  /// Copies either stopped nodes or running ones.
  private mutating func takeCopy(_ world: World) throws -> Copy {
    if random.chance(1, in: 2) { for node in nodes { node.stop(losesPower: false) } }
    let disks = try nodes.map { node in
      let unflushed = node.state.machines.store.unflushedBatches
      return (
        try node.log.store.copied(), node.state.crashed(keeping: unflushed), node.configuration
      )
    }
    world.record(12, 0, 0, "all data directories are copied")
    let point = RestoreWorkload.Point(time: world.time, writes: workload.writes)
    return Copy(disks: disks, observer: world.observer, point: point)
  }

  private mutating func restore(_ copy: Copy, _ world: World) throws {
    for (node, disk) in zip(nodes, copy.disks) {
      node.stop(losesPower: false)
      node.log = LogThread(try disk.log.copied())
      node.state = disk.state.crashed(keeping: 0)
      node.configuration = disk.configuration
      node.recordsBeforeStop = []
      node.isCopy = method == .copies
    }
    world.observer.rewind(to: copy.observer)
    noteRestore(to: copy.point, world)
  }

  // MARK: New clusters

  private mutating func recover(from survivors: [SimulatedNode], _ world: World) throws {
    for node in survivors { node.stop(losesPower: random.chance(1, in: 2)) }
    let backup = try FaultPlanting.with(nodes[0].plant) {
      try SimulatedBackup(recovering: survivors)
    }
    sagas?.keep(backup.suspects)
    try replaceCluster(from: backup, world)
  }

  private mutating func replaceCluster(from backup: SimulatedBackup, _ world: World) throws {
    for (node, configuration) in zip(nodes, blank.configurations) {
      node.stop(losesPower: false)
      node.log = LogThread(try node.log.store.wiped())
      node.state = node.state.emptied
      node.configuration = configuration
      node.recordsBeforeStop = []
      node.configuration.directoryID = random.next() | 1
    }
    world.observer.rewind(to: blank.observer)
    clients[Self.restorer] = makeClient(Self.restorer, world)
    try beginRestore(of: backup, as: nil, world)
    noteRestore(to: nil, world)
  }

  // MARK: Commands

  /// `BackupOperator` checks backups and interrupts them, so this one runs undisturbed.
  private mutating func beginBackup(_ world: World) {
    let directory = MemoryDirectory()
    func create(_ process: OperatorProcess) async throws {
      let taker = BackupTaker(host: process, options: CallOptions(timeout: .seconds(1)))
      _ = try await taker.run(into: DirectoryTarget(directory))
    }
    let process = OperatorProcess(
      clients[Self.restorer], plant: nodes[0].plant, world, command: create)
    process.longestTimeout = .milliseconds(200)
    process.advance()
    phase = .backingUp(directory)
  }

  private mutating func beginRestore(of backup: SimulatedBackup, as name: String?, _ world: World)
    throws
  {
    let readNode = pinReader(world)
    phase = .restoring(try RestoreRun(backup, as: name, readNode: readNode, world))
  }

  /// Gives the reader a new client for one node, by default a random one, and returns that node.
  private mutating func pinReader(to chosen: Int? = nil, _ world: World) -> Int {
    let node = chosen ?? Int(random.below(UInt64(nodes.count)))
    clients[Self.reader] = makeClient(Self.reader, pinnedNode: node, world)
    return node
  }

  /// The application gets a new client only after its watches and locks have ended by themselves.
  private mutating func advance(_ run: RestoreRun, _ world: World) {
    run.advance(clients[Self.restorer], reader: clients[Self.reader], plant: nodes[0].plant)
    guard run.isDone, !run.isFull || workload.isIdle else { return }
    phase = .running
    guard run.isFull else { return world.observer.counts.restores += 1 }
    clients[Self.application] = makeClient(Self.application, world)
    workload.needsNewClient = false
    sagas?.request(clients[Self.application], world)
    rest(world)
  }
}
