import KVDriver
import KVLog
import KVState

/// A node's cp and ap state, which share one store in memory.
struct SimulatedState {
  let machines: StateMachines<MemoryState>
  let apStates: APStates<MemoryState>
  private let recentKeyLimit: Int

  /// `recentKeyLimit` is the number of recently changed keys that ap replicas track. If more keys
  /// have changed, an anti-entropy round compares all records.
  init(store: MemoryState = MemoryState(), sessionLimit: Int, recentKeyLimit: Int) {
    self.recentKeyLimit = recentKeyLimit
    machines = StateMachines(store: store, sessionLimit: sessionLimit)
    apStates = APStates(store: store, recentKeyLimit: recentKeyLimit)
  }

  /// A state with the same limits and an empty store.
  var emptied: SimulatedState {
    SimulatedState(sessionLimit: machines.sessionLimit, recentKeyLimit: recentKeyLimit)
  }

  /// The state after a crash in which the store loses all unflushed batches but the first `kept`.
  func crashed(keeping kept: Int) -> SimulatedState {
    SimulatedState(
      store: machines.store.crash(keeping: kept), sessionLimit: machines.sessionLimit,
      recentKeyLimit: recentKeyLimit)
  }

  func stores(with log: MemoryLog) -> NodeStores<MemoryState, MemoryLog> {
    NodeStores(log: log, machines: machines, apStates: apStates)
  }
}
