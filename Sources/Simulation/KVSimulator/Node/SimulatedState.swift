import KVBase
import KVDriver
import KVLog
import KVState

/// A node's cp and ap state, which share one store in memory.
struct SimulatedState {
  let machines: StateMachines<MemoryState>
  let apStates: APStates<MemoryState>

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

  func stores(with log: MemoryLog) -> NodeStores<MemoryState, MemoryLog> {
    NodeStores(log: log, machines: machines, apStates: apStates)
  }
}
