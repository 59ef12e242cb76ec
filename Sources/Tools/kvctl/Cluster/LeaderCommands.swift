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
    "how long to wait for the new leaders; exit code 6 where TIME is up first")

  static let list = Kvctl.command(
    "leader", "list which node leads which partitions",
    examples: [("kvctl leader", "the same as 'kvctl leader ls'")],
    notes: [
      "PREFERRED: groups that the node leads when all is well. 'meta' is the group that keeps the"
        + " cluster map. Ap keyspaces have no leaders."
    ]
  ) { context in
    let cluster = Administration(context)
    return cluster.show(LeaderListing(try await cluster.status()))
  }

  static let move = Kvctl.command(
    "leader move", "have another node lead a partition",
    examples: [("kvctl leader move 7 2", "node 2 leads partition 7")],
    positionals: [Positional("PARTITION", "its number, or meta"), Administration.nodeArgument],
    flags: [waitFlag],
    notes: [
      "The node stays the preferred leader until leaders are balanced: by 'kvctl leader balance',"
        + " or after replicas have moved."
    ]
  ) { context in
    let cluster = Administration(context)
    let (name, node) = (context.positional(0) ?? "", try cluster.node(at: 1))
    let wait = try context.settings.duration("wait") ?? .zero
    let status = try await cluster.status()
    let map = status.view.map
    guard let at = map.replicaSets.indices.first(where: { GroupID(UInt32($0)).label == name })
    else {
      throw UsageError("'\(name)' is no partition: write 0 to \(map.partitions - 1), or meta")
    }
    if let state = map.member(node)?.state, state != .active || status.silent.contains(node) {
      let why = state == .active ? "does not answer" : "is \(state)"
      throw KVError(.rejected, .conditionFailed, "node \(node.rawValue) \(why), so it can't lead")
    }
    try await cluster.change(.preferLeaders([LeaderChoice(GroupID(UInt32(at)), node)]))
    guard try await cluster.wait(wait, until: { $0.leaders[at] == node }) else {
      return notYet("node \(node.rawValue) is the preferred leader, and does not lead yet")
    }
    return cluster.done(
      "Node \(node.rawValue) leads \(at == 0 ? "the meta group" : "partition \(name)").")
  }

  static let balance = Kvctl.command(
    "leader balance", "spread the leaders of partitions evenly over the nodes",
    examples: [("kvctl leader balance", "after 'kvctl leader move'")],
    notes: ["The cluster does this by itself after replicas have moved."]
  ) { context in
    let cluster = Administration(context)
    let choices = try await cluster.status().view.map.balancedLeaders
    guard !choices.isEmpty else {
      return cluster.done("Preferred leaders are spread evenly already.")
    }
    try await cluster.change(.preferLeaders(choices))
    return cluster.done(
      "Changed the preferred leader of \(Measure.counted(choices.count, "partition")); leadership"
        + " follows in seconds.")
  }

  /// Reports that the cluster map was changed but leadership did not transfer in time, and returns
  /// the exit code for a timeout.
  static func notYet(_ state: String) -> ExitCode {
    Console.complain("kvctl", "\(state): 'kvctl leader' shows who leads")
    return .unknown
  }
}
