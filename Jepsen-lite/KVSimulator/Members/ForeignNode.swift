import KVBase
internal import KVNodeContract
import KVNodeCore
import KVState
import KVWire

/// A node of another cluster that runs at the address of a stopped member.
///
/// It dials the members, and they dial it. No replica message may pass in either direction, so it
/// needs no disk.
struct ForeignNode {
  private let index: Int
  private var core: NodeCore
  private let plant: FaultPlanting.Plant?
  private let clock: SimulatedClock
  /// When this node started, on the timeline of its own cluster's simulation.
  private let startedAt: UInt64
  private let arrivedAt: UInt64

  init?(_ index: Int, of cluster: Simulation, _ world: World) {
    let node = cluster.nodes[index]
    try? node.state.machines.store.flush()
    node.stop(losesPower: false)
    node.start()
    guard let core = node.process.withCore({ $0 }) else {
      world.violate(.admission, "setup failed: node n\(index + 1) of another cluster did not start")
      return nil
    }
    self.index = index
    self.core = core
    plant = node.plant
    clock = node.machine.clock
    startedAt = cluster.world.time
    arrivedAt = world.time
    world.transports.powerOn(index)
    world.transports.processStarted(index)
  }

  mutating func step(_ input: NodeInput, _ world: World) {
    FaultPlanting.with(plant) { run(input, world) }
  }

  private mutating func run(_ input: NodeInput, _ world: World) {
    if case .frame(_, let frame) = input, frame.type == .peer {
      return report("a node of another cluster received replica messages", world)
    }
    let now = clock.now(at: startedAt + world.time - arrivedAt)
    var outputs = NodeOutputs()
    core.step(input, now: now, into: &outputs)
    if let number = outputs.incarnation {
      core.step(.gossipNumberSaved(number), now: now, into: &outputs)
    }
    if outputs.lineage != nil { core.step(.lineageSaved, now: now, into: &outputs) }
    core.finishTurn(now: now, into: &outputs)
    if !outputs.peerFrames.isEmpty {
      report("a node of another cluster sent replica messages", world)
    }
    if let reason = outputs.fatal {
      report("a node of another cluster was forced to stop: \(reason)", world)
    }
    let up = core.members(thatAre: .up, now: now.instant)
    if !up.isEmpty { report("a node of another cluster treats nodes \(up) as its peers", world) }
    for frame in outputs.frames {
      world.transports.send(
        Frame(type: frame.type, stream: frame.stream, payload: frame.payload),
        on: frame.connection, of: index, time: world.time)
    }
    for action in outputs.connections { world.execute(action, of: index) }
    for datagram in outputs.datagrams { world.send(datagram, of: index) }
    world.drainNetwork()
  }

  private func report(_ problem: String, _ world: World) {
    world.violate(.admission, "clusters are not isolated at node n\(index + 1): \(problem)")
  }
}
