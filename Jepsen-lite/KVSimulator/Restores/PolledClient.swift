import KVBase
import KVClientCore
import KVCoordination

/// A client whose calls are not checked. It keeps each outcome until its user asks for it.
final class PolledClient {
  static let options = CallOptions(timeout: .seconds(1))

  let client: SimulatedClient
  private var outcomes: [CallID: Outcome] = [:]
  /// The latest process that has used the client. It is advanced after each of the client's events.
  var process: OperatorProcess?

  init(_ client: SimulatedClient) { self.client = client }

  deinit {
    process?.kill()
    process?.advance()
  }

  var isIdle: Bool { process?.hasExited != false }

  func call(_ operation: ClientOperation, _ options: CallOptions = options, in world: World)
    -> CallID
  {
    defer { run(world) }
    return client.call(operation, options: options, world)
  }

  func takeOutcome(of call: CallID) -> Outcome? { outcomes.removeValue(forKey: call) }

  func wake(_ world: World) {
    if client.wake(world) { run(world) }
    process?.advance()
  }

  func receive(_ arrival: ClientArrival, _ world: World) {
    if client.receive(arrival, world) { run(world) }
    process?.advance()
  }

  private func run(_ world: World) {
    while let outputs = client.executeSteps(world) {
      for done in outputs.completions {
        outcomes[done.call] = done.outcome
        world.record(
          11, UInt64(client.index), done.call.rawValue,
          "c\(client.index + 1) completes call \(done.call.rawValue): \(done.outcome)")
      }
      client.reuse(outputs)
    }
    client.scheduleWake(world)
  }
}

/// Drives a watch or a lock through a `PolledClient`.
struct ClientMachine<Machine: CoordinationMachine> {
  var machine: Machine
  private var requested = CoordinationCalls()
  /// The client's ID and the machine's ID of each call in flight.
  private var calls: [(call: CallID, id: CallID)] = []

  init(_ machine: Machine) { self.machine = machine }

  mutating func advance(_ client: PolledClient, _ world: World) {
    let now = Instant(nanoseconds: world.time)
    for (call, id) in calls {
      guard let outcome = client.takeOutcome(of: call) else { continue }
      calls.removeAll { $0.call == call }
      machine.completed(id, outcome, now: now)
    }
    machine.advance(now: now, into: &requested)
    for call in requested.take() {
      calls.append((client.call(call.operation, call.options, in: world), call.id))
    }
  }
}
