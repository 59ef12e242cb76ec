import KVBase
import KVDriver
internal import KVNodeContract
import KVNodeCore

/// An event in the scheduler's queue. A `Life` identifies one process of a node, from startup until
/// it stops. An event that carries a `Life` is dropped if that process has stopped.
enum SimulationEvent {
  case network(SimulatedNetwork.Event)
  case turn(SimulatedNode.Life)
  case workerTurn(SimulatedNode.Life, Int)
  case tick(SimulatedNode.Life)
  case syncDone(SimulatedNode.Life)
  case jobRuns(SimulatedNode.Life, BackgroundJob, endsAt: UInt64)
  case input(SimulatedNode.Life, LoopInput)
  case start(node: Int)
  case powerLoss(SimulatedNode.Life)
  case drainCheck(SimulatedNode.Life, giveUpAt: UInt64)
  case clientWake(client: Int)
  case clientNextOperation(client: Int, lane: Int)
  case faultBegins(Int)
  case faultEnds(Int)
  case unmute(node: Int)
  case bootstrapDeadline
  case memberOperatorStep
  case addressOperatorStep
  case upgradeOperatorStep
  case backupOperatorStep
  case badDayStep
  case restoreOperatorStep
  case accessOperatorStep
  case guestStep
  case historyStep
  case redisStep
  case transactionSetup
  case threadWake(Int)
  case datagram(to: Int, Bytes)
  case flap(fault: Int, isBlocked: Bool)
}

/// An input to one event loop iteration of a simulated node.
enum LoopInput {
  case core(NodeInput)
  /// A timer tick. The load measurements that a tick passes to the node's core are taken when the
  /// tick is delivered, not when it is queued.
  case tick
  case completed(BackgroundJob)
  /// A congested connection has sent its backlog.
  case drained(ConnectionID)
  /// The request queue can start further requests.
  case poll
}
