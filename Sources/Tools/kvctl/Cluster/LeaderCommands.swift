internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCommandLine
internal import KVMoves
internal import KVWire

/// The `kvctl leader` commands, which list and move Raft leaders.
enum LeaderCommands {
  static let all: [Subcommand] = [list, move, balance]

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
    if let state = map.member(node)?.state, state != .active || status.unresponsive.contains(node) {
      let why = state == .active ? "is not responding" : "is \(state)"
      throw KVError(
        .rejected, .conditionFailed, "cannot transfer leadership: node \(node.rawValue) \(why)")
    }
    try await cluster.change(.preferLeaders([LeaderChoice(GroupID(UInt32(at)), node)]))
    guard try await cluster.wait(wait, until: { $0.leaders[at] == node }) else {
      return reportTransferTimeout(
        "node \(node.rawValue) is now the preferred leader but has not taken over yet")
    }
    return cluster.done(
      "Node \(node.rawValue) leads \(at == 0 ? "the meta group" : "partition \(name)").")
  }

  static let balance = Kvctl.command(
    "leader balance", "spread the partition leaders evenly over the nodes",
    examples: [("kvctl leader balance", "rebalance after 'kvctl leader move'")],
    notes: ["The cluster also rebalances leaders automatically after replica moves."]
  ) { context in
    let cluster = Administration(context)
    let choices = try await cluster.status().view.map.balancedLeaders
    guard !choices.isEmpty else {
      return cluster.done("The preferred leaders are already spread evenly.")
    }
    try await cluster.change(.preferLeaders(choices))
    return cluster.done(
      "Changed the preferred leader of \(Measure.counted(choices.count, "partition")). The"
        + " preferred leaders should take over within a few seconds.")
  }

  /// Reports that the cluster map was changed but leadership did not transfer in time, and returns
  /// the exit code for a timeout.
  static func reportTransferTimeout(_ state: String) -> ExitCode {
    Console.reportError("kvctl", "\(state); run 'kvctl leader' to see the current leaders")
    return .unknown
  }
}
