import KVBase
import KVDriver
import KVLog
import KVNodeContract
import KVNodeCore
import KVRedisCommands
import KVState

/// A worker other than the host's, with its thread. Its inputs and its reports arrive in order
/// after random delays, and it sometimes stalls while the host keeps running.
final class SimulatedWorker: WorkerIO {
  typealias Store = MemoryState
  typealias Log = MemoryLog

  enum Input {
    case message(WorkerMessage)
    case completed(BackgroundJob)
  }

  private unowned let node: SimulatedNode
  private let host: SimulatedIO
  private let index: Int
  private let machines: StateMachines<MemoryState>
  private(set) var driver: WorkerDriver<SimulatedWorker>?
  private var inputs: [Input] = []
  private var isScheduled = false
  private var lastReportAt: UInt64 = 0
  private var turns: UInt64 = 0
  private var world: World { node.world }

  init(
    _ node: SimulatedNode, host: SimulatedIO, _ configuration: NodeConfiguration,
    _ recovery: NodeRecovery, _ stores: NodeStores<MemoryState, MemoryLog>
  ) {
    self.node = node
    self.host = host
    index = configuration.workers.index
    machines = stores.machines
    let core = PartitionWorker(
      configuration: configuration, recovery: recovery, random: node.random.fork(), now: host.now)
    driver = WorkerDriver(
      core, stores: stores, io: self, limits: node.limits.share(for: configuration.workers),
      jobs: RedisJobRunner()
    ) { [unowned self] in send($0) }
  }

  // MARK: Queues

  private func delay() -> UInt64 {
    node.random.below(node.random.chance(1, in: 64) ? 4_000_000 : 60_000)
  }

  func receive(_ input: Input) {
    inputs.append(input)
    scheduleTurn()
  }

  func scheduleTurn() {
    guard !isScheduled, !inputs.isEmpty else { return }
    isScheduled = true
    let hasFaults =
      !world.options.profile.faults.isEmpty && world.time < world.options.seconds * 1_000_000_000
    let stalls = hasFaults && node.random.chance(1, in: 8192)
    let wait = stalls ? node.random.below(800_000_000) : delay()
    world.schedule(.workerTurn(node.life, index), at: world.time + wait)
  }

  private func send(_ report: WorkerReport) {
    lastReportAt = max(lastReportAt + 1, world.time + delay())
    world.schedule(.input(node.life, .core(.report(report))), at: lastReportAt)
  }

  func runTurn() {
    isScheduled = false
    guard let driver, !node.process.isPaused else { return }
    let due = inputs
    inputs = []
    node.rounds = 0
    FaultPlanting.with(node.plant) {
      for input in due {
        switch input {
        case .message(let message): driver.receive(message)
        case .completed(let job):
          host.ended(job)
          node.chooseCacheMisses()
          driver.complete(job)
        }
      }
      driver.endTurn()
    }
    guard !driver.hasStopped else { return }
    node.startLogWork()
    if world.limits.checksMemory { host.memory[index].check(driver.withCore { $0.heldItems() }) }
    turns += 1
    if turns % 16 == 0, world.options.plant == nil { driver.withCore { $0.checkInvariants() } }
  }

  // MARK: WorkerIO

  var now: Now { host.now }
  func enqueue(_ work: LogWriter.Work) { host.enqueue(work) }
  func stop(_ reason: StopReason) { host.stop(reason) }
  func submit(_ job: BackgroundJob) { host.submit(job, of: index) }

  /// The checks see the log writes, the messages and most events when the host executes them.
  func willExecute(_ outputs: inout NodeOutputs, now _: Now) throws(StorageError) {
    try node.countRound()
    node.observeElections(outputs.events)
    for case .configuration(let group, let index, let new) in outputs.events where !new.isJoint {
      world.observer.raft.groups[Int(group.rawValue)].replicas[node.index]
        .workerConfigurationIndex = index.rawValue
    }
    // The worker applies the entries after a snapshot before the host learns of it.
    let installs = outputs.events.filter(\.isSnapshotInstalled)
    outputs.events.removeAll(where: \.isSnapshotInstalled)
    if !installs.isEmpty {
      var observed = NodeOutputs()
      observed.events = installs
      node.observe(observed)
    }
    node.willUseState(&outputs, machines) { driver?.withCore { $0.groups } ?? [] }
  }

  func didApply(_ requests: [ApplyRequest], _ reports: [ApplyReport]) throws(StorageError) {
    try host.didApply(requests, reports)
  }

  func didApply(_ requests: [APApplyRequest], _ results: [APStatus]) throws(StorageError) {
    try host.didApply(requests, results)
  }

  func didExecute(_ operation: NodeOutputs.Snapshot) throws(StorageError) {
    try host.didExecute(operation)
  }

  func didRejectSnapshot(of group: GroupID, _ problem: String) {
    host.didRejectSnapshot(of: group, problem)
  }
}

extension NodeEvent {
  fileprivate var isSnapshotInstalled: Bool {
    if case .snapshotInstalled = self { true } else { false }
  }
}
