import KVBase
import KVCommand
import KVDriver
import KVNodeCore

/// A node's process. Its driver, core and queued inputs are lost when it ends.
struct SimulatedProcess {
  /// The node's driver and its I/O, or `nil` while the process is not running.
  private(set) var running: (driver: NodeDriver<SimulatedIO>, io: SimulatedIO)?
  /// The workers after the host's.
  private(set) var workers: [SimulatedWorker] = []
  /// Number of times that the process has been started.
  private(set) var life: UInt32 = 0
  private(set) var isPaused = false
  /// Number of current reasons to keep the process stopped, such as faults and operator actions. It
  /// can start again when the count reaches 0.
  private var holds = 0
  var turns = TurnQueue()
  /// For each ap replica, the sequence number of an `APEntry.clear` that waits to be applied.
  var pendingClears: [PartitionID: UInt64] = [:]
  private var turnCount: UInt64 = 0

  var isHeldDown: Bool { holds > 0 }

  mutating func holdDown() { holds += 1 }
  mutating func release() { holds -= 1 }

  mutating func beginLife() { life += 1 }

  mutating func run(
    _ driver: NodeDriver<SimulatedIO>, _ io: SimulatedIO, _ workers: [SimulatedWorker]
  ) {
    running = (driver, io)
    self.workers = workers
    pendingClears = [:]
  }

  func halt() {
    running?.driver.halt()
    for worker in workers { worker.driver?.halt() }
  }

  mutating func end() {
    halt()
    running = nil
    workers = []
    isPaused = false
    turns.removeAll()
  }

  mutating func pause() { isPaused = true }
  mutating func resume() { isPaused = false }

  /// Calls `body` with the core. Returns `nil` if the process is not running.
  func withCore<Value>(_ body: (inout NodeCore) -> Value?) -> Value? {
    running?.driver.withCore { core, _ in body(&core) }
  }

  var map: ClusterMap? { withCore { $0.map } }

  /// Describes resources that are still held, which is a leak if the node is idle.
  var leftOver: String? {
    let others = workers.compactMap(\.driver)
    if running?.driver.hasReads == true || others.contains(where: \.hasReads) {
      return "reads in the driver"
    }
    return withCore { $0.heldAPResources }
      ?? others.compactMap { $0.withCore { $0.heldAPResources } }.first
  }

  /// Increments and returns the number of event loop iterations.
  mutating func countTurn() -> UInt64 {
    turnCount &+= 1
    return turnCount
  }
}
