internal import KVBase
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl plan` commands, which preview the replica moves of a membership change without making
/// it.
enum PlanCommands {
  static let all: [Subcommand] = [join, removal, replace, rebalance]

  static let join = plan(
    "join", "show what would move to a new node", example: "4 --zone east",
    flags: [Administration.zoneFlag]
  ) { cluster, status in
    let node = try cluster.node()
    // If the node was already added but has not joined yet, keep its registered address.
    let address = status.view.map.member(node)?.address ?? ""
    return [.addMember(try cluster.newMember(node, address: address))]
  }

  static let removal = plan(
    "leave", "show what 'members remove' would move", example: "3", flags: [Administration.lostFlag]
  ) { cluster, status in cluster.removing(try cluster.node(), status) }

  static let replace = plan("replace", "show what 'members replace' would copy", example: "3") {
    cluster, status in [Administration.givingUpDisk(of: try cluster.node(), status)]
  }

  static let rebalance = plan(
    "rebalance", "show what must move for every node to have its share", example: "-o json",
    positionals: [], note: "The cluster does that by itself, unless moves are paused."
  ) { _, _ in [] }

  private static func plan(
    _ name: String, _ summary: String, example: String,
    positionals: [Positional] = [Administration.nodeArgument], flags: [Flag] = [],
    note: String = "Moves that are under way or queued are included.",
    _ commands: @escaping @Sendable (Administration, ClusterStatus) throws -> [MetaCommand]
  ) -> Subcommand {
    Kvctl.command(
      "plan \(name)", summary, examples: [("kvctl plan \(name) \(example)", "changes nothing")],
      positionals: positionals, flags: flags,
      notes: [
        note,
        "NOW, AFTER: partitions that the node holds. GETS, DROPS: replicas that it would"
          + " receive and delete, with their BYTES. FREE: space on its disk. Sizes are those of"
          + " compressed files: the last megabytes written are not in them, and data that"
          + " compresses well takes longer than is said.",
      ]
    ) { context in
      let cluster = Administration(context)
      let status = try await cluster.status()
      return cluster.show(try Administration.plan(try commands(cluster, status), status))
    }
  }
}
