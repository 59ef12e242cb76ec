import KVBase
import KVDriver
import KVLog
internal import KVNodeContract
import KVState

/// A node's cp and ap state, which share one store in memory.
struct SimulatedState {
  let machines: StateMachines<MemoryState>
  let apStates: APStates<MemoryState>
  /// The state machines that the running process has split off for its further workers.
  private var parts: [StateMachines<MemoryState>] = []

  init(store: MemoryState = MemoryState(), _ limits: ReplicaLimits) {
    machines = StateMachines(store: store, limits: limits)
    apStates = APStates(store: store, limits: limits)
  }

  /// A state with the same limits and an empty store.
  var emptied: SimulatedState { SimulatedState(machines.limits) }

  /// The state after a crash in which the store loses all unflushed batches but the first `kept`.
  func crashed(keeping kept: Int) -> SimulatedState {
    SimulatedState(store: machines.store.crash(keeping: kept), machines.limits)
  }

  /// Returns the state machines that have the group, or else those of the host's worker.
  func machines(of group: GroupID) -> StateMachines<MemoryState> {
    guard !parts.isEmpty else { return machines }
    return ([machines] + parts)[WorkerLayout(count: parts.count + 1).owner(of: group)]
  }

  mutating func split(for worker: WorkerLayout, log: MemoryLog)
    -> NodeStores<MemoryState, MemoryLog>
  {
    let part = stores(with: log).split(for: worker)
    parts.append(part.machines)
    return part
  }

  func stores(with log: MemoryLog) -> NodeStores<MemoryState, MemoryLog> {
    NodeStores(log: log, machines: machines, apStates: apStates)
  }
}
