import KVBase
import KVCommand
internal import KVNodeContract
import KVNodeCore

/// Moves the nodes to new addresses, one at a time.
///
/// The node stops. For one second, the node with the same ID from another cluster runs at its old
/// address. The node then starts at its new address. The next change starts half a second after all
/// nodes have discovered each other and the cluster map has the new address.
struct AddressOperator {
  /// Time allowed for all nodes to discover each other after a node starts at a new address, in
  /// nanoseconds.
  static let discoveryLimit: UInt64 = 30_000_000_000
  private static let foreignStay: UInt64 = 1_000_000_000
  private static let pause: UInt64 = 500_000_000

  private let nodes: [SimulatedNode]
  /// A second cluster, bootstrapped with the same node IDs, addresses and settings.
  private let otherCluster: Simulation
  private var foreign: ForeignNode?
  private var changedAt: UInt64 = 0
  private var nextChangeAt: UInt64 = 0
  private var changes = 0

  init(_ nodes: [SimulatedNode], _ options: SimulationOptions) throws {
    self.nodes = nodes
    var other = options
    other.seed = ~options.seed
    other.seconds = 1
    other.profile.changesAddresses = false
    otherCluster = try Simulation(other)
    _ = otherCluster.run()
  }

  private var next: SimulatedNode { nodes[changes % nodes.count] }

  mutating func act(_ world: World) {
    world.schedule(
      .addressOperatorStep, at: world.time + NodeConfiguration.tickInterval.nanoseconds)
    if foreign != nil {
      foreign?.step(.tick(NodeGauges()), world)
      if world.time >= changedAt + Self.foreignStay { startAtNewAddress(world) }
    } else if let problem = undiscovered(at: world.time) {
      nextChangeAt = world.time + Self.pause
      if world.time > changedAt + Self.discoveryLimit { world.violate(.liveness, problem) }
    } else if world.time >= nextChangeAt, world.time < world.loadEnds {
      next.process.holdDown()
      next.stop(losesPower: false)
      foreign = ForeignNode(next.index, of: otherCluster, world)
      changedAt = world.time
    }
  }

  /// Redirects a network input to the other cluster's node while that node occupies the receiver's
  /// address. Returns whether the input was redirected.
  mutating func intercept(_ arrival: Arrival, _ world: World) -> Bool {
    guard foreign != nil, case .node(next.index, let input) = arrival else { return false }
    foreign?.step(input, world)
    return true
  }

  private mutating func startAtNewAddress(_ world: World) {
    foreign = nil
    world.transports.processEnded(next.index, losesPower: false, time: world.time)
    world.drainNetwork()
    next.configuration.address = world.transports.changeAddress(of: next.index)
    next.process.release()
    next.start()
    world.observer.counts.memberChanges += 1
    changedAt = world.time
    changes += 1
  }

  private func undiscovered(at time: UInt64) -> String? {
    let map = nodes.newestMap
    let stale = nodes.first { map?.member($0.id)?.address != $0.configuration.address }
    return nodes.undiscovered(at: time).first
      ?? stale.map { "the cluster map lacks the current address of \($0.id)" }
  }
}
