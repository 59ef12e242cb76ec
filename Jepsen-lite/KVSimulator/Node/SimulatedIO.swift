import KVBase
import KVDriver
import KVLog
import KVNodeContract
import KVNodeCore
import KVState
import KVWire

/// The I/O of one simulated process. It turns the driver's requests into network traffic and
/// scheduled events.
final class SimulatedIO: NodeIO {
  typealias Store = MemoryState
  typealias Log = MemoryLog
  typealias Files = SimulatedFiles

  private unowned let node: SimulatedNode
  private let world: World
  /// When the single thread for flushes and small files, and the one for snapshots, become idle.
  private var flushThreadIdleAt: UInt64 = 0
  private var snapshotThreadIdleAt: UInt64 = 0
  /// The snapshot jobs that have not run yet, each with the group whose snapshot it opens, if any.
  private var snapshotJobs: [(job: BackgroundJob, opens: GroupID?)] = []
  private var congested: [ConnectionID] = []
  /// Indexed by worker.
  private var bounds: [DriverBounds]
  var memory: [MemoryChecks]
  var catchUps: CatchUpChecks = CatchUpChecks()
  let diskUsage: DiskUsage
  /// The worker of each job, unless it is the host's. Used only for lookups.
  private var jobOwners: [ObjectIdentifier: Int] = [:]

  init(_ node: SimulatedNode, _ configuration: NodeConfiguration) {
    let workers = configuration.workers
    self.node = node
    world = node.world
    diskUsage = node.world.options.profile.diskUsage
    bounds = Array(repeating: DriverBounds(node.limits.share(for: workers)), count: workers.count)
    memory = (0..<workers.count).map {
      MemoryChecks(node, configuration.memory, WorkerLayout(count: workers.count, index: $0))
    }
  }

  var now: Now { node.now(world.time) }
  func enqueue(_ work: LogWriter.Work) {
    if case .persist(let persist) = work {
      for at in memory.indices { memory[at].submitted(persist) }
    }
    node.log.append(work)
  }
  /// The checks have already seen the event, in `SimulatedNode.willExecute`.
  func log(_: NodeEvent, at _: Now) {}
  func audit(_: AuditRecord, at _: Now) {}

  func stop(_ reason: StopReason) {
    switch reason {
    case .requestedByCore(let reason): node.stop(saying: reason)
    case .storage(let error): node.stop(because: error)
    }
  }

  // MARK: Observing the driver

  func willExecute(_ outputs: inout NodeOutputs, now: Now) throws(StorageError) {
    try node.willExecute(&outputs, now: now)
  }

  func didApply(_ requests: [ApplyRequest], _ reports: [ApplyReport]) throws(StorageError) {
    if reports.contains(where: { $0.appliedEntries > 0 }) {
      memory[0].applied(.cp, node.state.machines)
    }
    try node.didApply(requests, reports)
  }

  func didApply(_ requests: [APApplyRequest], _ results: [APStatus]) throws(StorageError) {
    memory[0].applied(.ap, node.state.machines)
    try node.didApply(requests, results)
  }

  func didExecute(_ operation: NodeOutputs.Snapshot) throws(StorageError) {
    if case .open(_, let group) = operation { snapshotJobs[snapshotJobs.count - 1].opens = group }
    try node.didExecute(operation)
  }

  func didRejectSnapshot(of group: GroupID, _ problem: String) {
    world.violate(.nodeStopped, "\(node.id) rejected a leader's snapshot of \(group): \(problem)")
  }

  // MARK: Background jobs

  func submit(_ job: BackgroundJob) { submit(job, of: 0) }

  /// Slows down large writes, so that reads and faults meet their steps. Redis writes have far more
  /// steps than deletes do.
  private func stepDelay() -> UInt64 {
    let profile = world.options.profile
    guard profile.hasLargeWrites, node.state.machines.largeWriteRows > 0 else { return 0 }
    return node.random.below(profile.hasHistory ? 40_000_000 : 2_000_000)
  }

  /// Runs the job at a random moment between its start and its end. The event loop can therefore
  /// act both before the job has had its effect and before the job's result arrives.
  func submit(_ job: BackgroundJob, of worker: Int) {
    if worker > 0 { jobOwners[ObjectIdentifier(job)] = worker }
    if let problem = bounds[worker].started(job.kind) {
      world.violate(.memory, "\(node.id) \(problem)")
    }
    let start: UInt64
    var end: UInt64
    switch job.kind {
    case .flush, .file:
      start = max(world.time, flushThreadIdleAt)
      end = job.kind == .flush ? node.disk.flushEnds(start) : node.disk.readEnds(start)
      flushThreadIdleAt = end
    case .snapshot:
      start = max(world.time, snapshotThreadIdleAt)
      end = node.disk.readEnds(start)
      end += world.options.profile.snapshotStepNanoseconds
      snapshotThreadIdleAt = end
      snapshotJobs.append((job, nil))
    case .applyLookup, .apLookup:
      world.observer.counts.parkedApplies += 1
      start = world.time
      end = node.disk.lookupEnds(world.time) + stepDelay()
    case .leaderJob:
      world.observer.redis.counts[.backgroundJob, default: 0] += 1
      // One job in four takes as long as a slow script.
      let work = node.random.chance(1, in: 4) ? node.random.below(30_000_000) : 0
      start = world.time
      end = node.disk.readEnds(world.time) + work
    case .commitMarks, .logRead, .recordRead, .replicaRecordRead, .pageRead, .apScan:
      if job.kind == .logRead { world.observer.counts.logReads += 1 }
      start = world.time
      end = node.disk.readEnds(world.time)
    }
    end += queueingDelay(of: job)
    let unstuck = max(start, node.disk.stuckUntil)
    world.schedule(
      .jobRuns(node.life, job, endsAt: end), at: unstuck + node.random.below(end - unstuck))
  }

  /// Lets a transaction across partitions overtake a read, and stalls some of its own entries.
  private func queueingDelay(of job: BackgroundJob) -> UInt64 {
    guard world.options.profile.spansPartitions, world.time < world.loadEnds else { return 0 }
    return switch job.kind {
    case .recordRead, .pageRead: node.random.below(60_000_000)
    case .applyLookup where node.random.chance(1, in: 512): node.random.below(900_000_000)
    default: 0
    }
  }

  /// Returns the group of which the job has just taken a snapshot, if any.
  func ran(_ job: BackgroundJob) -> GroupID? {
    snapshotJobs.firstIndex { $0.job === job }.flatMap { snapshotJobs.remove(at: $0).opens }
  }

  func owner(of job: BackgroundJob) -> Int {
    jobOwners.isEmpty ? 0 : jobOwners[ObjectIdentifier(job)] ?? 0
  }

  func ended(_ job: BackgroundJob) {
    bounds[owner(of: job)].ended(job.kind)
    jobOwners[ObjectIdentifier(job)] = nil
  }

  // MARK: Transport

  func send(_ frame: NodeOutputs.LinkFrame) {
    // No simulated peer sends invalid data, so a node must never allege a protocol violation.
    if frame.type == .goaway, let goaway = try? Goaway(decoding: frame.payload),
      goaway.reason == .protocolViolation
    {
      world.violate(.peerProtocol, "\(node.id) reported a protocol violation: \(goaway.message)")
    }
    send(Frame(type: frame.type, stream: frame.stream, payload: frame.payload), frame.connection)
  }

  func send(_ writer: ByteWriter, _ range: Range<Int>, on connection: ConnectionID) -> Bool {
    let frame = Frame(type: .peer, stream: 0, payload: Bytes(Array(writer.bytes[range])))
    if world.options.profile.delaysLostRecords,
      let (peer, id) = world.transports.acceptor(of: connection, at: node.index),
      world.lateRecords.withholds(frame, from: node.index, to: peer, on: id, now: world.time)
    {
      return false
    }
    guard world.options.profile.repeatsRuns, world.time < world.loadEnds else {
      send(frame, connection)
      return false
    }
    for (due, delay) in world.repeatedRuns.deliveries(of: frame, &node.random) {
      if delay == 0 {
        send(due, connection)
      } else {
        world.transports.deliver(due, on: connection, of: node.index, at: world.time + delay)
      }
    }
    return false
  }

  /// One reply in 512 congests its connection for up to 8 ms, as if the client read slowly.
  func send(_ reply: Reply, to caller: Caller) -> Bool {
    AccessMonitor(node)?.willSend(reply, to: caller)
    let connection = caller.connection
    var writer = ByteWriter()
    reply.encode(into: &writer)
    send(Frame(type: .response, stream: caller.stream, payload: writer.take()), connection)
    if congested.contains(connection) { return true }
    guard node.random.chance(1, in: 512) else { return false }
    congested.append(connection)
    world.schedule(
      .input(node.life, .drained(connection)), at: world.time + node.random.below(8_000_000))
    return true
  }

  func drained(_ connection: ConnectionID) { congested.removeAll { $0 == connection } }

  private func send(_ frame: Frame, _ connection: ConnectionID) {
    world.transports.send(frame, on: connection, of: node.index, time: world.time)
  }

  func send(_ datagram: NodeOutputs.Datagram) { world.send(datagram, of: node.index) }

  func execute(_ action: NodeOutputs.ConnectionAction) -> Bool {
    world.execute(action, of: node.index)
    return true
  }

  func hasProgressed(_: ConnectionID) -> Bool { false }
}

/// The small files of a simulated data directory. They are kept in the node's configuration, where
/// the next start reads them.
struct SimulatedFiles: DirectoryFiles {
  unowned let node: SimulatedNode

  func save(_ identity: DirectoryIdentity) {
    node.configuration.clusterID = identity.clusterID
    node.configuration.directoryVersion = identity.version
  }
  func save(upgradeHold: Bool) { node.configuration.holdsUpgrade = upgradeHold }
  func save(incarnation: UInt64) { node.configuration.incarnation = incarnation }
  func save(_ lineage: DirectoryLineage) { node.configuration.lineage = lineage }

  /// A process on an old copy of the directory leaves the current directory unchanged.
  func save(_ marks: CommitMarks) -> Bool {
    if node.copies.restored == nil { node.configuration.commitMarks = marks }
    return true
  }
}

extension ApplyReport {
  var appliedEntries: Int {
    if case .entries(let result) = self { result.results.count } else { 0 }
  }
}
