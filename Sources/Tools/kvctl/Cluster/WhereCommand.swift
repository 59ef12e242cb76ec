internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVPlacement
internal import KVWire

/// The `kvctl where` command, which shows a key's partition and the nodes that serve it in cp and
/// ap keyspaces.
enum WhereCommand {
  static let command = Kvctl.command(
    "where", "show the partition and replicas of a key",
    examples: [("kvctl where greeting", "show partition, replicas and leader")],
    positionals: [Positional("KEY", "key to locate")], flags: [Kvctl.keyspaceFlag, Kvctl.hexFlag],
    notes: [
      "A key maps to the same nodes in every keyspace that is not pinned. The 'cp' and 'ap' lines"
        + " show which nodes serve it in each mode. They differ only while its partition is"
        + " moving.",
      "A replica is marked as down if its node does not respond within 1.5 s. To see what each"
        + " replica stores, run 'kvctl get KEY --replicas'.",
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    if key.isEmpty { throw UsageError("the key is empty; a key must have 1 to 4,096 bytes") }
    let name = try context.options().keyspace
    let status = try await Administration(context).status(allowsDenial: true)
    let map = status.view.map
    // The placement of a key does not depend on the default keyspace, which may have been dropped.
    let mode = map.keyspace(named: name)?.mode
    if mode == nil, context.settings.isExplicit("keyspace") {
      throw KVError(.rejected, .notFound, "keyspace '\(name)' does not exist")
    }
    let pinned = map.keyspace(named: name)?.pinnedPartition
    let routed: Bytes = map.keyspace(named: name)?.routingKey(of: key) ?? key
    let partition = pinned ?? Ring.partition(of: routed, partitions: map.partitions)
    let group = Int(GroupID(partition: partition).rawValue)
    let set = map.replicaSets[group]
    let leader = mode != .ap ? leader(of: group, status) : nil
    let token = Encodings.hexadecimal(Ring.token(of: routed).rawValue)
    if context.form == .json {
      let json = JSON.object([
        "key": .text(context.text(key)), "token": .text(token),
        "partition": .unsigned(UInt64(partition.rawValue)), "group": .unsigned(UInt64(group)),
        "replicas": set.nodes.json, "leader": leader?.json ?? .null,
        "moving_to": set.move?.voters.map(\.node).json ?? .null,
        "stage": MovesListing.stage(of: set).map { .text($0) } ?? .null,
        "pinned": .bool(pinned != nil), "down": set.nodes.filter(status.down.contains).json,
      ])
      Console.out(json.line + "\n")
      return .ok
    }
    var lines = ["partition \(partition.rawValue)"]
    lines.append("replicas  \(set.nodes.listed(marking: status.down))")
    if mode != .ap { lines.append("leader    \(leader.map { "\($0)" } ?? "unknown")") }
    lines.append("cp        \(cp(set))")
    lines +=
      pinned == nil
      ? ["ap        \(ap(set))", "token     \(token)"]
      : ["pinned    all keys of '\(name)' are in this partition"]
    Console.out(lines.joined(separator: "\n") + "\n")
    return .ok
  }

  /// Each node knows only the leaders of its own groups. A user who may not ask all nodes for their
  /// status gets the leader that came with the cluster map, unless that node is down.
  private static func leader(of group: Int, _ status: ClusterStatus) -> NodeID? {
    if status.rows.contains(where: { $0.report != nil }) { return status.leaders[group] }
    let known = status.view.leaders[group]
    return known.rawValue == 0 || status.down.contains(known) ? nil : known
  }

  private static func cp(_ set: ReplicaSet) -> String {
    let voters = "a majority of \(set.nodes.listed)"
    guard let move = set.move, !set.isMovingBack else { return voters }
    let verb = move.stage == .ready ? "changing" : "will change"
    return "\(voters); \(verb) to \(move.voters.map(\.node).listed)"
  }

  private static func ap(_ set: ReplicaSet) -> String {
    let current = "quorums of \(set.nodes.listed)"
    guard let move = set.move, !set.isMovingBack else { return current }
    let next = move.voters.map(\.node).listed
    return move.stage.isJoint
      ? "\(current) and of \(next)" : "\(current); copying data for the new replica set \(next)"
  }
}
