internal import KVBase
internal import KVGossip
internal import KVNodeContract

/// Finds members that moved while this node was stopped, on a node that has no UDP port.
///
/// If all nodes restart at new addresses, only their startup configurations have these addresses.
/// Gossip normally sends datagrams there. Without datagrams, the link to a member alternates
/// between the address in the cluster map and the configured one until the member is up.
struct SeedAddresses: Sendable {
  private static let switchInterval = TimeAmount.seconds(1)

  /// The configured addresses of the members that have not been up since this node started.
  private var seeds: [NodeConfiguration.Member] = []
  /// The seeds that links currently dial.
  private var active: [NodeConfiguration.Member] = []
  private var nextSwitch: Instant?

  init() {}

  init(_ configuration: NodeConfiguration) {
    let excluded = configuration.peerAddresses.map(\.node) + [configuration.node]
    seeds = configuration.members.filter { !excluded.contains($0.node) && !$0.address.isEmpty }
  }

  func address(of node: NodeID) -> String? { active.first { $0.node == node }?.address }

  /// Returns the members whose address has changed.
  mutating func tick(_ core: borrowing GossipCore, now: Instant) -> [NodeID] {
    guard !seeds.isEmpty, nextSwitch.map({ $0 <= now }) ?? true else { return [] }
    let before = active
    active = []
    if nextSwitch != nil, before.isEmpty {
      for seed in seeds {
        if let known = core.address(of: seed.node), known != seed.address { active.append(seed) }
      }
    }
    nextSwitch = now + Self.switchInterval
    return (before + active).map(\.node)
  }

  /// Forgets the seeds of members that are up. Returns the members whose address has changed.
  mutating func remove(_ found: [NodeID]) -> [NodeID] {
    guard !found.isEmpty else { return [] }
    let changed = active.map(\.node).filter(found.contains)
    seeds.removeAll { found.contains($0.node) }
    active.removeAll { found.contains($0.node) }
    return changed
  }
}
