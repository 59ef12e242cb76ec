import KVBase
import KVClientCore
import KVCommand
import KVWire

/// Runs the simulated clients.
///
/// Each client has several lanes, which act like threads. During the load, a lane starts an
/// operation, waits for the response, pauses, and repeats. After the load, the lanes read every
/// non-saga key linearizably (at `quorum` in an ap keyspace), retrying until each read succeeds.
struct ClientRunner {
  private static let finalReadTimeout = TimeAmount.seconds(3)

  private let clients: [SimulatedClient]
  private var workload: Workload
  private(set) var responses = ResponseChecker()
  /// Keys that remain to be read after the load; `nil` until the load has ended.
  private var keysToRead: [String]?

  /// Settings of the clients' keyspace if it is an ap keyspace; `nil` for a cp keyspace.
  private let apSettings: APSettings?

  init(_ clients: [SimulatedClient], workload: Workload, apSettings: APSettings?) {
    self.clients = clients
    self.workload = workload
    self.apSettings = apSettings
  }

  /// Number of client operations that are waiting for a response.
  var openOperations: Int {
    clients.reduce(0) { $0 + $1.lanes.count { $0.pending != nil } }
  }
  var unreadKeys: Int { keysToRead?.count ?? 0 }

  // MARK: Events

  mutating func startNextOperation(_ index: Int, lane: Int, _ world: World) {
    let client = clients[index]
    guard client.lanes[lane].pending == nil, world.time < world.loadEnds else { return }
    guard let operation = nextOperation(client, lane, time: world.time) else { return }
    let timeout = TimeAmount.milliseconds(client.random.chance(1, in: 4) ? 700 : 3_000)
    world.options.withClientPlant { client.begin(operation, lane: lane, timeout: timeout, world) }
    run(client, world)
  }

  /// Returns the client's next operation, or `nil` if a scripted workload has none left.
  private mutating func nextOperation(
    _ client: SimulatedClient, _ lane: Int, time: UInt64
  ) -> PlannedOperation? {
    if workload.script != nil { return workload.nextScripted() }
    if let policy: ConflictPolicy = apSettings?.conflict, policy.isMergeable {
      return workload.mergeable.next(in: policy, time: time, random: &client.random)
    }
    guard apSettings == nil else {
      return workload.nextAPOperation(time: time, random: &client.random)
    }
    return workload.next(
      time: time, lastSeen: client.lanes[lane].lastSeen, random: &client.random)
  }

  mutating func wake(_ index: Int, _ world: World) {
    let client = clients[index]
    if world.options.withClientPlant({ client.wake(world) }) { run(client, world) }
  }

  mutating func receive(_ arrival: ClientArrival, at index: Int, _ world: World) {
    let client = clients[index]
    if world.options.withClientPlant({ client.receive(arrival, world) }) { run(client, world) }
  }

  /// Starts reading the workload's keys, except those that sagas write. Called when the load ends.
  mutating func beginFinalReads(_ world: World) {
    guard !clients.isEmpty else { return }
    let end = world.loadEnds - 1
    keysToRead =
      (apSettings == nil ? workload.keys(until: end) : workload.apKeys(until: end)).reversed()
    for client in clients {
      for lane in client.lanes.indices where client.lanes[lane].pending == nil {
        readNextKey(client, lane: lane, world)
      }
    }
  }

  /// Sends a retry command for one of the `UnclearSagas`, if a lane is free. Called after the load.
  mutating func retryUnclearSaga(_ world: World) {
    for client in clients {
      guard let lane = client.lanes.firstIndex(where: { $0.pending == nil }) else { continue }
      guard let id = world.observer.unclearSagas.pending.popLast() else { return }
      client.begin(
        PlannedOperation(kind: .retry, key: id), lane: lane, timeout: Self.finalReadTimeout, world)
      return run(client, world)
    }
  }

  private mutating func readNextKey(
    _ client: SimulatedClient, lane: Int, _ world: World
  ) {
    guard let key = keysToRead?.popLast() else { return }
    client.begin(
      PlannedOperation(kind: .read(apSettings == nil ? .linearizable : .quorum), key: key),
      lane: lane,
      timeout: Self.finalReadTimeout, world)
    run(client, world)
  }

  // MARK: Responses

  /// Executes the client core's outputs until none are left. Outputs can complete calls, and a
  /// completion can start a new call.
  private mutating func run(_ client: SimulatedClient, _ world: World) {
    while let outputs = client.executeSteps(world) {
      for completion in outputs.completions { complete(completion, client, world) }
      client.reuse(outputs)
    }
    client.scheduleWake(world)
  }

  private mutating func complete(
    _ completion: ClientOutputs.Completion, _ client: SimulatedClient, _ world: World
  ) {
    if client.finishEndSessions(completion.call) { return }
    guard
      let lane = client.lanes.firstIndex(where: { $0.pending?.call == completion.call }),
      let pending = client.lanes[lane].pending
    else {
      return world.violate(.liveness, "client call \(completion.call.rawValue) completed twice")
    }
    client.lanes[lane].pending = nil
    world.record(
      11, UInt64(client.process(lane: lane)), completion.call.rawValue,
      "c\(client.index + 1).\(lane) completes call \(completion.call.rawValue): "
        + "\(completion.outcome)")
    responses.check(completion.outcome, pending, client, lane: lane, world)
    if case .applied(.written, _) = completion.outcome { workload.began(pending.operation) }
    world.collectFindings()
    if world.time < world.loadEnds {
      if world.options.profile.clientsLeave, client.random.chance(1, in: 16) {
        client.endSessions(world)
      }
      world.schedule(
        .clientNextOperation(client: client.index, lane: lane),
        at: world.time + workload.pause(&client.random))
    } else {
      if case .retry = pending.operation.kind {
        switch completion.outcome {
        case .applied: break
        default: world.observer.unclearSagas.pending.append(pending.operation.key)
        }
      } else if pending.start >= world.loadEnds, !Self.isRecord(completion.outcome) {
        keysToRead?.append(pending.operation.key)
      }
      readNextKey(client, lane: lane, world)
    }
  }

  private static func isRecord(_ outcome: Outcome) -> Bool {
    switch outcome {
    case .record, .values: true
    default: false
    }
  }
}
