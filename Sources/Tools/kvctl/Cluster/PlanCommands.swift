internal import KVBase
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl plan` commands, which preview the replica moves of a membership change without making
/// it.
enum PlanCommands {
  static let all: [Subcommand] = [join, removal, replace, zone, replication, rebalance]

  static let join = plan(
    "join", "preview the moves caused by adding a node", example: "4 --zone east",
    flags: [Administration.zoneFlag]
  ) { cluster, status in
    let node = try cluster.node()
    // If the node was already added but has not joined yet, keep its registered address.
    let address = status.view.map.member(node)?.address ?? ""
    return [.addMember(try cluster.newMember(node, address: address))]
  }

  static let removal = plan(
    "leave", "preview the moves caused by 'members remove'", example: "3",
    positionals: [Administration.selectedNode],
    flags: [Administration.selectedZone, Administration.lostFlag]
  ) { cluster, status in
    cluster.removing(try cluster.leavers(try cluster.selection(), status), status)
  }

  static let replace = plan(
    "replace", "preview the copying caused by 'members replace'", example: "3",
    positionals: [Administration.selectedNode], flags: [Administration.selectedZone]
  ) { cluster, status in
    let nodes = try Administration.nodes(try cluster.selection(), status)
    return Administration.declaringDisksLost(of: nodes, status)
  }

  static let zone = plan(
    "zone", "preview the moves caused by 'members zone'", example: "3 east",
    positionals: [Administration.nodeArgument, MemberChanges.zoneArgument]
  ) { cluster, _ in [.setZone(try cluster.node(), try MemberChanges.newZone(cluster.context))] }

  static let replication = plan(
    "replication", "preview the moves caused by 'replication set'", example: "5",
    positionals: [ReplicationCommands.factorArgument]
  ) { cluster, _ in [.setReplication(try ReplicationCommands.factor(cluster.context))] }

  static let rebalance = plan(
    "rebalance", "preview the moves needed to balance the nodes", example: "-o json",
    positionals: [], note: "The cluster rebalances automatically unless moves are paused."
  ) { _, _ in [] }

  private static func plan(
    _ name: String, _ summary: String, example: String,
    positionals: [Positional] = [Administration.nodeArgument], flags: [Flag] = [],
    note: String = "The plan includes moves that are already in progress or queued.",
    _ commands: @escaping @Sendable (Administration, ClusterStatus) throws -> [MetaCommand]
  ) -> Subcommand {
    Kvctl.command(
      "plan \(name)", summary, examples: [("kvctl plan \(name) \(example)", "changes nothing")],
      positionals: positionals, flags: flags,
      notes: [
        note,
        "NOW and AFTER are the numbers of partitions that the node holds before and after the"
          + " change. GETS and DROPS are the numbers of replicas that it would receive and delete."
          + " The BYTES columns give the total size of those replicas. FREE is the node's free disk"
          + " space.",
        "Sizes are those of the compressed files on disk, and exclude the most recent few"
          + " megabytes of writes. The duration is estimated from these sizes, so the moves take"
          + " longer than estimated if the data compresses well.",
      ]
    ) { context in
      let cluster = Administration(context)
      let status = try await cluster.status()
      return cluster.show(try Administration.plan(try commands(cluster, status), status))
    }
  }
}
