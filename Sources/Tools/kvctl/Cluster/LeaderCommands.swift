internal import KVBase
internal import KVClient
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVMoves
internal import KVText
internal import KVWire

/// The `kvctl leader` commands, which list and move Raft leaders.
enum LeaderCommands {
  static let all: [Subcommand] = [list, move, gather, balance]

  static let waitFlag = Flag(
    "wait", value: "TIME", default: "30s", isSetting: false,
    "how long to wait for the leadership transfer; exits with 6 on timeout")

  static let list = Kvctl.command(
    "leader", "list the leader of each partition",
    examples: [("kvctl leader", "same as 'kvctl leader ls'")],
    notes: [
      "Each Raft group has a preferred leader, which is the node that should normally lead it."
        + " PREFERRED counts the groups that prefer the node. 'meta' is the group that stores the"
        + " cluster map. Only cp keyspaces use leaders."
    ]
  ) { context in
    let cluster = Administration(context)
    return cluster.show(LeaderListing(try await cluster.status()))
  }

  static let move = Kvctl.command(
    "leader move", "transfer the leadership of a partition to another node",
    examples: [("kvctl leader move 7 2", "make node 2 the leader of partition 7")],
    positionals: [
      Positional("PARTITION", "partition number, or meta"), Administration.nodeArgument,
    ],
    flags: [waitFlag],
    notes: [
      "The node remains the preferred leader until leaders are rebalanced, either by 'kvctl leader"
        + " balance' or automatically after replica moves."
    ]
  ) { context in
    let cluster = Administration(context)
    let name = context.positional(0)?.lowercased() ?? ""
    let node = try cluster.node(at: 1)
    let wait = try context.settings.duration("wait") ?? .zero
    let status = try await cluster.status()
    let map = status.view.map
    guard let at = map.replicaSets.indices.first(where: { GroupID(UInt32($0)).label == name })
    else {
      throw UsageError("invalid partition '\(name)': expected 0 to \(map.partitions - 1), or meta")
    }
    try requireEligible(node, status)
    try await cluster.change(.preferLeaders([LeaderChoice(GroupID(UInt32(at)), node)]))
    guard try await cluster.wait(wait, until: { $0.leaders[at] == node }) else {
      return reportTransferTimeout(
        "node \(node.rawValue) is now the preferred leader but has not taken over yet")
    }
    return cluster.done(
      "Node \(node.rawValue) leads \(at == 0 ? "the meta group" : "partition \(name)").")
  }

  static let gather = Kvctl.command(
    "leader gather", "keep the partition leaders on one node or in one zone",
    examples: [
      ("kvctl leader gather 2", "keep the leaders on node 2"),
      ("kvctl leader gather --zone east", "spread the leaders over the nodes of zone east"),
    ],
    positionals: [
      Positional(
        "ID", optional: true,
        "node ID; by default the node chosen before, or an active one with the most replicas")
    ],
    flags: [
      Flag("zone", value: "ZONE", isSetting: false, "spread the leaders over this zone's nodes"),
      waitFlag,
    ],
    notes: [
      "One node saves CPU in a small cluster with few partitions. However, the node's failure"
        + " pauses all of its partitions, and the node serves all of their linearizable reads.",
      "One zone saves its clients a round trip in each write and linearizable read.",
      "The layout lasts through restarts, drains and replica moves, until 'kvctl leader balance'.",
    ]
  ) { context in
    let cluster = Administration(context)
    let named = context.positional(0) == nil ? nil : try cluster.node()
    let wait = try context.settings.duration("wait") ?? .zero
    if let zone: String = context.settings.text("zone") {
      guard named == nil else { throw UsageError("give either a node ID or --zone, not both") }
      return try await gatherLeaders(in: zone, cluster, wait: wait)
    }
    let status = try await cluster.status()
    let node = try named ?? defaultGatheringNode(status)
    try requireEligible(node, status)
    try await cluster.change(.gatherLeaders(node))
    var map = status.view.map
    let hasMoved = try await cluster.wait(wait) { latest in
      map = latest.view.map
      let leaders = latest.leaders
      return map.gatheringNode == node
        && map.gatheredGroups.allSatisfy { leaders[Int($0.rawValue)] == node }
    }
    guard hasMoved else {
      return reportTransferTimeout(
        "node \(node.rawValue) is now the preferred leader but has not taken over every partition")
    }
    let count = map.gatheredGroups.count
    return cluster.done(
      "Node \(node.rawValue) leads \(count) of \(Measure.counted(map.partitions, "partition")).",
      count < map.partitions ? "It has no replica of the others." : "",
      "Run 'kvctl leader balance' to spread the leaders again.")
  }

  static let balance = Kvctl.command(
    "leader balance", "spread the partition leaders evenly over the nodes",
    examples: [("kvctl leader balance", "spread leaders that were moved or gathered")],
    notes: ["The cluster also rebalances leaders after replica moves, unless they are gathered."]
  ) { context in
    let cluster = Administration(context)
    let map = try await cluster.status().view.map
    let choices = map.balancedLeaders
    // A single choice could count as an exception, but an empty list always ends the layout.
    if map.gatheringNode != nil || map.gatheringZone != nil, choices.count < 2 {
      try await cluster.change(.preferLeaders([]))
    }
    guard !choices.isEmpty else {
      return cluster.done("The preferred leaders are already spread evenly.")
    }
    try await cluster.change(.preferLeaders(choices))
    return cluster.done(
      "Changed the preferred leader of \(Measure.counted(choices.count, "partition")). The"
        + " preferred leaders should take over within a few seconds.")
  }

  private static func gatherLeaders(in zone: String, _ cluster: Administration, wait: Duration)
    async throws -> ExitCode
  {
    let status: ClusterStatus = try await cluster.status()
    let map: ClusterMap = status.view.map
    let nodes: [NodeID] = try Administration.nodes(.zone(zone), status)
    let eligible: [NodeID] = nodes.filter { status.obstacle(toLeading: $0) == nil }
    if eligible.isEmpty { try requireEligible(nodes[0], status) }
    try await cluster.change(.gatherLeadersInZone(zone, map.balancedLeaders(in: zone)))
    var count: Int = 0
    let hasMoved: Bool = try await cluster.wait(wait) { latest in
      let leaders: [NodeID?] = latest.leaders
      count = leaders.dropFirst().count { $0.map(nodes.contains) ?? false }
      return latest.view.map.gatheringZone == zone
        && leaders.indices.dropFirst().allSatisfy { at in
          let preferred: NodeID? = latest.view.map.preferredLeader(of: GroupID(UInt32(at)))
          if preferred.map(eligible.contains) == true { return leaders[at] == preferred }
          return leaders[at].map(nodes.contains) == true
            || !latest.view.map.replicaSets[at].voters.contains { eligible.contains($0.node) }
        }
    }
    guard hasMoved else {
      return reportTransferTimeout(
        "zone \(zone.escaped) is now preferred, but its nodes have not taken over every partition")
    }
    return cluster.done(
      "Zone \(zone) leads \(count) of \(Measure.counted(map.partitions, "partition")).",
      count < map.partitions ? "It has no active replica of the others." : "",
      "Run 'kvctl leader balance' to spread the leaders over all zones again.")
  }

  private static func requireEligible(_ node: NodeID, _ status: ClusterStatus) throws(KVError) {
    guard let obstacle = status.obstacle(toLeading: node) else { return }
    throw KVError(
      .rejected, .conditionFailed, "cannot transfer leadership: node \(node.rawValue) \(obstacle)")
  }

  private static func defaultGatheringNode(_ status: ClusterStatus) throws(KVError) -> NodeID {
    let map = status.view.map
    let eligible = map.gatheringCandidates.filter { status.obstacle(toLeading: $0) == nil }
    guard let node = eligible.first(where: { $0 == map.gatheringNode }) ?? eligible.first else {
      throw KVError(
        .rejected, .conditionFailed,
        "cannot transfer leadership: no active node is responding; see 'kvctl members'")
    }
    return node
  }

  /// Reports that the cluster map was changed but leadership did not transfer in time, and returns
  /// the exit code for a timeout.
  static func reportTransferTimeout(_ state: String) -> ExitCode {
    Console.reportError(
      "kvctl",
      "\(state); run 'kvctl leader' to see the current leaders; a node with a slow disk, a slow "
        + "network or a broken link does not lead")
    return .unknown
  }
}
