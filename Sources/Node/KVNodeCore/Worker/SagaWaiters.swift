internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract
internal import KVSaga
internal import KVState
internal import KVWire

/// Keeps reads of running sagas on the coordinator's leader, so that clients need not poll. A
/// client asks for this with a linearizable get of pending values in the sagas keyspace.
///
/// A read is passed to the engine when its saga ends or is stuck, or when its wait ends.
struct SagaWaiters: Sendable {
  private struct Waiter: Sendable {
    var group: GroupID
    var saga: Bytes
    var caller: Caller
    var constraints: ReadConstraints
    var until: Instant
  }

  /// Further reads are served without waiting.
  static let limit = 1024
  /// Shorter than the time after which a client tries another node.
  static let longestWait = TimeAmount.milliseconds(250)

  private var waiters: [Waiter] = []

  /// Returns false if the request must be executed now.
  mutating func add(
    _ request: CPRequest, of group: GroupID, caller: Caller, now: Instant, _ cp: CPEngine
  ) -> Bool {
    guard case .read(.pending(let read), let constraints) = request,
      case .get(.sagas, let saga) = read, constraints.level == .linearizable,
      constraints.deadline > now + Self.longestWait * 2, waiters.count < Self.limit,
      cp.drives(saga, in: group)
    else { return false }
    waiters.append(
      Waiter(
        group: group, saga: saga.detached(), caller: caller, constraints: constraints,
        until: now + Self.longestWait))
    return true
  }

  /// Executes the reads whose sagas the applied entries have ended or left stuck.
  mutating func applied(
    _ result: ApplyResult, _ cp: inout CPEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard !waiters.isEmpty, let records = result.sagas?.records else { return }
    for record in records where record.outcome != nil || record.isStuck {
      for var waiter in take(where: { $0.group == result.group && $0.saga == record.id.name }) {
        // The record of an ended saga is final, so its read needs no confirmation of leadership.
        if record.outcome != nil {
          waiter.constraints = ReadConstraints(
            level: .session, deadline: waiter.constraints.deadline, after: result.index,
            maximumAge: nil)
        }
        Self.execute(waiter, &cp, in: &turn, &outputs)
      }
    }
  }

  /// Executes the reads whose wait has ended, and those that this node can no longer serve.
  mutating func tick(_ cp: inout CPEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    let now = turn.now.instant
    let isShuttingDown = turn.status.isShuttingDown
    let due = take { $0.until <= now || isShuttingDown || !cp.leads($0.group) }
    for waiter in due { Self.execute(waiter, &cp, in: &turn, &outputs) }
  }

  mutating func clientDisconnected(_ connection: ConnectionID) {
    waiters.removeAll { $0.caller.connection == connection }
  }

  private mutating func take(where isDue: (Waiter) -> Bool) -> [Waiter] {
    var due: [Waiter] = []
    for at in waiters.indices.reversed() where isDue(waiters[at]) {
      waiters.swapAt(at, waiters.count - 1)
      due.append(waiters.removeLast())
    }
    return due
  }

  private static func execute(
    _ waiter: Waiter, _ cp: inout CPEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let read = CPRequest.read(.get(keyspace: .sagas, key: waiter.saga), waiter.constraints)
    if !cp.request(read, of: waiter.group, from: waiter.caller, in: &turn, &outputs) {
      let message = "the saga's coordinator partition has left node \(turn.status.node.rawValue)"
      outputs.fail(waiter.caller, Failure(.unavailable, .notReplica, notStarted: true, message))
    }
  }
}
