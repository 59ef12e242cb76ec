import KVBase
import KVClientCore
import KVCoordination

/// Drives a watch or a lock, as the real client does. The machine's clock is the true time.
struct MachineDriver<Machine: CoordinationMachine> {
  var machine: Machine
  private var requested = CoordinationCalls()
  /// The machine's ID for each of its calls in flight.
  private var ids: [CallID: CallID] = [:]
  /// The outcomes that the machine gets in the next `advance`. They wait while a thread is paused.
  private var outcomes: [(id: CallID, outcome: Outcome)] = []
  private var wakeAt: UInt64 = 0

  init(_ machine: Machine) { self.machine = machine }

  mutating func completed(_ call: CallID, _ outcome: Outcome) {
    if let id = ids.removeValue(forKey: call) { outcomes.append((id, outcome)) }
  }

  mutating func advance(_ calls: inout CheckedCalls) {
    let time = calls.world.time
    let now = Instant(nanoseconds: time)
    FaultPlanting.with(calls.plant) {
      for (id, outcome) in outcomes { machine.completed(id, outcome, now: now) }
      machine.advance(now: now, into: &requested)
    }
    outcomes = []
    for call in requested.take() { ids[calls.start(call.operation, call.options)] = call.id }
    guard let deadline = machine.nextDeadline else { return }
    let due = max(deadline.nanoseconds, time + 1_000_000)
    guard wakeAt <= time || due < wakeAt else { return }
    wakeAt = due
    calls.wake(after: due - time)
  }
}
