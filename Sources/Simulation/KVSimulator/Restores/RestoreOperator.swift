import KVBase
import KVClientCore
import KVCommand
import KVCoordination
import KVLog
import KVNodeContract
import KVState
import KVWire

/// Copies all data directories and later restores them, while one client writes, watches and takes
/// a lock. A copy is taken either from stopped nodes or as a snapshot of running ones.
///
/// No watch may miss a write or continue from a discarded one without an error
/// (`RestoreWatcher`), and the lock's fencing tokens must keep rising.
struct RestoreOperator {
  private struct Copy {
    let disks: [(log: MemoryLog, state: SimulatedState, configuration: NodeConfiguration)]
    let observer: Observer
    /// The number of writes that had begun.
    let writes: Int
  }

  private static let stepInterval: UInt64 = 20_000_000
  private static let options = CallOptions(timeout: .seconds(1))

  private let client: SimulatedClient
  private let nodes: [SimulatedNode]
  private var copy: Copy?
  private var nextChange: UInt64 = 2_000_000_000
  private var writes = 0
  /// The write in flight, and whether it began in the current history.
  private var write: (call: CallID, isCurrent: Bool)?
  private var watchers = (0..<4).map { RestoreWatcher(pausesOften: $0 % 2 == 1) }
  private var contenders: [ClientMachine<LockContender>?] = [nil, nil]
  private var lastToken: UInt64 = 0

  init(_ client: SimulatedClient, nodes: [SimulatedNode]) {
    self.client = client
    self.nodes = nodes
  }

  /// Describes a write that a running watch has yet to deliver.
  var undelivered: String? { watchers.lazy.compactMap(\.undelivered).first }

  mutating func act(_ world: World) {
    world.schedule(.restoreOperatorStep, at: world.time + Self.stepInterval)
    if world.time < world.loadEnds {
      if world.time >= nextChange { change(world) }
      if write == nil {
        writes += 1
        let put = ClientOperation.mutate(key: RestoreWatcher.key(writes), .put(value: "v"))
        write = (client.call(put, options: Self.options, world), true)
      }
    }
    for at in watchers.indices { watchers[at].advance(client, nextWrite: writes + 1, world) }
    for at in contenders.indices { contend(at, world) }
    run(world)
  }

  mutating func wake(_ world: World) { if client.wake(world) { run(world) } }

  mutating func receive(_ arrival: ClientArrival, _ world: World) {
    if client.receive(arrival, world) { run(world) }
  }

  private mutating func run(_ world: World) {
    while let outputs = client.executeSteps(world) {
      for done in outputs.completions {
        for at in watchers.indices { watchers[at].completed(done.call, done.outcome) }
        for at in contenders.indices { contenders[at]?.completed(done.call, done.outcome) }
        guard let (call, isCurrent) = write, call == done.call else { continue }
        write = nil
        world.observer.counts.operations += 1
        guard isCurrent, case .applied(.written, let receipt) = done.outcome else {
          world.observer.counts.unknown += 1
          continue
        }
        world.observer.counts.definite += 1
        for at in watchers.indices { watchers[at].acknowledged(writes, in: receipt.group) }
      }
      client.reuse(outputs)
    }
    client.scheduleWake(world)
  }

  private mutating func contend(_ at: Int, _ world: World) {
    if contenders[at] == nil, world.time < world.loadEnds, let name = try? LockName("job") {
      let plan = LockPlan(name, timeToLive: .seconds(1), options: Self.options)
      contenders[at] = ClientMachine(LockContender(plan, now: Instant(nanoseconds: world.time)))
    }
    contenders[at]?.advance(client, world)
    switch contenders[at]?.machine.status {
    case .held(let token, _)?:
      if token <= lastToken { world.violate(.locks, "fencing token \(token) follows \(lastToken)") }
      lastToken = token
      contenders[at]?.machine.release()
    case .ended?: contenders[at] = nil
    default: break
    }
  }

  // MARK: Copies

  private mutating func change(_ world: World) {
    // A short history after the copy is soon overtaken by the new one, and a long one is not.
    nextChange = world.time + 300_000_000 + client.random.below(3_000_000_000)
    do throws(StorageError) {
      guard let copy, client.random.chance(3, in: 4) else { return try takeCopy(world) }
      try restore(copy, world)
    } catch {
      world.violate(.nodeStopped, "cannot copy a log: \(error)")
    }
  }

  private mutating func takeCopy(_ world: World) throws(StorageError) {
    guard nodes.allSatisfy({ $0.configuration.directoryVersion >= .third && !$0.isCopy }) else {
      return
    }
    if client.random.chance(1, in: 2) { for node in nodes { node.stop(losesPower: false) } }
    let disks = try nodes.map { node throws(StorageError) in
      let unflushed = node.state.machines.store.unflushedBatches
      return (
        try node.log.store.copied(), node.state.crashed(keeping: unflushed), node.configuration
      )
    }
    copy = Copy(disks: disks, observer: world.observer, writes: writes)
    world.record(12, 0, 0, "all data directories are copied")
  }

  private mutating func restore(_ copy: Copy, _ world: World) throws(StorageError) {
    for node in nodes { node.stop(losesPower: false) }
    for (node, disk) in zip(nodes, copy.disks) {
      (node.log, node.state) = (LogThread(try disk.log.copied()), disk.state.crashed(keeping: 0))
      (node.configuration, node.isCopy, node.recordsBeforeStop) = (disk.configuration, true, [])
    }
    world.observer.rewind(to: copy.observer)
    write?.isCurrent = false
    for at in watchers.indices { watchers[at].discardWrites(from: copy.writes) }
    world.record(12, 1, 0, "all data directories are restored")
  }
}

/// Drives a watch or a lock through a client whose calls are not checked.
struct ClientMachine<Machine: CoordinationMachine> {
  var machine: Machine
  private var requested = CoordinationCalls()
  /// The machine's ID for each of its calls in flight.
  private var ids: [CallID: CallID] = [:]
  private var outcomes: [(id: CallID, outcome: Outcome)] = []

  init(_ machine: Machine) { self.machine = machine }

  mutating func completed(_ call: CallID, _ outcome: Outcome) {
    if let id = ids.removeValue(forKey: call) { outcomes.append((id, outcome)) }
  }

  mutating func advance(_ client: SimulatedClient, _ world: World) {
    let now = Instant(nanoseconds: world.time)
    for (id, outcome) in outcomes { machine.completed(id, outcome, now: now) }
    outcomes = []
    machine.advance(now: now, into: &requested)
    for call in requested.take() {
      ids[client.call(call.operation, options: call.options, world)] = call.id
    }
  }
}
