import KVBase

/// Briefly keeps the messages of a group's leader from one node, so that the node falls behind.
struct CutLink {
  private let node: Int
  private var blocked: (leader: Int, until: UInt64)?

  init(to node: Int) { self.node = node }

  var isBlocked: Bool { blocked != nil }

  mutating func block(leaderOf group: GroupID, for time: TimeAmount, _ world: World) {
    guard blocked == nil, let leader = world.leader(of: Int(group.rawValue))?.node, leader != node
    else { return }
    world.transports.network.block(from: leader, to: node)
    blocked = (leader, world.time + time.nanoseconds)
  }

  mutating func healIfDue(_ world: World) {
    guard let (leader, until) = blocked, world.time >= until else { return }
    world.transports.network.unblock(from: leader, to: node, time: world.time)
    world.drainNetwork()
    blocked = nil
  }
}
