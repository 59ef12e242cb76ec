import KVBase
import KVCommand
import KVNodeCore

/// A node's process. Its core and queued inputs are lost when it ends.
struct SimulatedProcess {
  /// The node's core, or `nil` while the process is not running.
  private(set) var core: NodeCore?
  /// Equal to `core != nil`. Stored separately because it is read for every event.
  private(set) var isRunning = false
  /// Number of times that the process has been started.
  private(set) var life: UInt32 = 0
  private(set) var isPaused = false
  /// Number of current reasons to keep the process stopped, such as faults and operator actions. It
  /// can start again when the count reaches 0.
  private var holds = 0
  var turns = TurnQueue()
  private var turnCount: UInt64 = 0

  var isHeldDown: Bool { holds > 0 }

  mutating func holdDown() { holds += 1 }
  mutating func release() { holds -= 1 }

  mutating func beginLife() { life += 1 }

  mutating func run(_ core: NodeCore) {
    self.core = core
    isRunning = true
  }

  mutating func end() {
    core = nil
    isRunning = false
    isPaused = false
    turns.removeAll()
  }

  mutating func pause() { isPaused = true }
  mutating func resume() { isPaused = false }

  // MARK: Calls to the core

  mutating func step(_ input: NodeInput, now: Now, _ outputs: inout NodeOutputs) {
    core?.step(input, now: now, into: &outputs)
  }

  /// Ends the core's event loop iteration. Returns false if there are no outputs to execute.
  mutating func finishTurn(now: Now, _ outputs: inout NodeOutputs) -> Bool {
    core?.finishTurn(now: now, into: &outputs)
    return !outputs.isEmpty
  }

  var map: ClusterMap? { core?.map }
  mutating func propose(_ command: MetaCommand, now: Now, _ outputs: inout NodeOutputs) {
    core?.propose(command, now: now, into: &outputs)
  }

  var leftOver: String? { core?.heldAPResources }
  mutating func checkInvariants() { core?.checkInvariants() }
  mutating func brokenLinkInvariant(now: Instant, isAfterTick: Bool = false) -> String? {
    core?.brokenLinkInvariant(now: now, isAfterTick: isAfterTick)
  }

  /// Increments and returns the number of event loop iterations.
  mutating func countTurn() -> UInt64 {
    turnCount &+= 1
    return turnCount
  }

  #if PlantedFaults
    mutating func plant(_ fault: PlantedFault) { core?.plant(fault) }
  #endif
}
