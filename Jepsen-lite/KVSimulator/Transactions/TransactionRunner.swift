import KVBase
import KVClientCore
import KVCommand
import KVState

/// A simulated application thread that makes calls through a client.
protocol ClientThread {
  var calls: CheckedCalls { get set }
  /// Describes the work that the thread must still finish after healing, or `nil` if there is none.
  var unfinished: String? { get }
  /// Called at the start, and at the times requested with `CheckedCalls.wake`.
  mutating func wake()
  mutating func completed(_ call: CallID, _ outcome: Outcome)
}

/// Runs the clients that use transactions, expiry, watches and locks.
///
/// The runner first creates the pinned keyspace. Each client then has two `TransactionThread`s, a
/// `WatchThread` and a `LockThread`, or `ReaderThread`s if transactions span partitions. The
/// clients' indexes follow those of `ClientRunner`.
struct TransactionRunner {
  static let clients = 3

  private let clients: [SimulatedClient]
  private let nodes: [SimulatedNode]
  private var threads: [any ClientThread] = []

  init(_ clients: [SimulatedClient], nodes: [SimulatedNode]) {
    self.clients = clients
    self.nodes = nodes
  }

  func owns(_ index: Int) -> Bool { clients.contains { $0.index == index } }

  /// Describes the conditions that do not hold yet after healing.
  func unfinished(_ world: World) -> [PartitionLedger.Finding] {
    let groups = world.observer.transactions.groupsWithDeadlines
    return groups.map { (.expiry, "g\($0) still has a deadline after all faults were healed") }
      + nodes.filter(\.isRunning).flatMap(Self.leftovers)
      + threads.compactMap { thread in
        thread.unfinished.map { (thread is WatchThread ? .watches : .liveness, $0) }
      }
  }

  private static func leftovers(on node: SimulatedNode) -> [PartitionLedger.Finding] {
    node.state.machines.publishedIndexes().compactMap { group, _ in
      guard let table = node.state.machines(of: group).transactions(of: group),
        let run = table.runs.first?.id ?? table.parts.first?.run
      else { return nil }
      return (.leftOver, "\(node.id) still has run \(run) or its part in \(group)")
    }
  }

  // MARK: Events

  /// Starts the threads once the pinned keyspace exists and every partition accepts transactions.
  mutating func setUp(_ world: World) {
    guard world.time < world.loadEnds else { return }
    let keyspaces = nodes.newestMap?.keyspaces ?? []
    guard keyspaces.contains(where: { $0.pinnedPartition != nil }),
      world.observer.effects.raisedGroups.count == world.options.profile.groups
    else {
      if let leader = world.leader(of: 0), nodes.newestMap?.version.isServed == true {
        nodes[leader.node].propose(.createPinnedKeyspace(name: TransactionKeys.pinnedKeyspace))
      }
      return world.schedule(.transactionSetup, at: world.time + 50_000_000)
    }
    for client in clients {
      func calls() -> CheckedCalls {
        CheckedCalls(client: client, world: world, keyspaces: keyspaces, thread: threads.count)
      }
      for _ in 0..<2 { threads.append(TransactionThread(calls())) }
      if world.options.profile.spansPartitions {
        // Locks and further watches would take most of the run's time.
        threads.append(client === clients[0] ? WatchThread(calls()) : TransactionThread(calls()))
        let readers: Int = world.options.profile.stressesPlainReads ? 3 : 1
        for _ in 0..<readers { threads.append(ReaderThread(calls())) }
        continue
      }
      threads.append(WatchThread(calls()))
      threads.append(LockThread(calls()))
    }
    for thread in threads { thread.calls.wake(after: thread.calls.client.random.below(1 << 27)) }
  }

  mutating func wake(thread: Int, _ world: World) {
    world.options.withClientPlant { threads[thread].wake() }
    run(threads[thread].calls.client, world)
  }

  mutating func wake(client index: Int, _ world: World) {
    let client = clients[index - clients[0].index]
    if world.options.withClientPlant({ client.wake(world) }) { run(client, world) }
  }

  mutating func receive(_ arrival: ClientArrival, at index: Int, _ world: World) {
    let client = clients[index - clients[0].index]
    if world.options.withClientPlant({ client.receive(arrival, world) }) { run(client, world) }
  }

  private mutating func run(_ client: SimulatedClient, _ world: World) {
    while let outputs = client.executeSteps(world) {
      for completion in outputs.completions {
        for at in threads.indices where threads[at].calls.client === client {
          guard threads[at].calls.finish(completion.call, completion.outcome) else { continue }
          threads[at].completed(completion.call, completion.outcome)
        }
      }
      client.reuse(outputs)
    }
    client.scheduleWake(world)
    world.collectFindings()
  }
}

/// Makes the calls of a `TransactionWorkload`, one at a time.
struct TransactionThread: ClientThread {
  var calls: CheckedCalls
  private var workload: TransactionWorkload
  private var current: TransactionWorkload.Call?

  init(_ calls: CheckedCalls) {
    self.calls = calls
    workload = TransactionWorkload(
      thread: calls.thread, keyspaces: calls.keyspaces, random: calls.client.random.fork())
  }

  var unfinished: String? { current.map { "a call did not end: \($0.operation)" } }

  mutating func wake() {
    guard calls.isLoadRunning else { return }
    let call = workload.next(in: calls.world)
    current = call
    _ = calls.start(call.operation, CallOptions(keyspace: call.keyspace.name, timeout: .seconds(2)))
  }

  mutating func completed(_: CallID, _ outcome: Outcome) {
    guard let call = current.take() else { return }
    if case .transaction(let transaction) = call.operation,
      case .applied(.transaction(let result), _) = outcome
    {
      workload.learn(result, of: transaction)
    }
    guard calls.world.options.profile.spansPartitions else { return calls.wake(after: call.pause) }
    let interval: UInt64 = TransactionWorkload.burstMilliseconds * 1_000_000
    calls.wake(after: interval - calls.world.time % interval + call.pause / 8)
  }
}
